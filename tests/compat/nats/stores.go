// The commands bucket and objects, with the package jetstream and with the older API.

package main

import (
	"context"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func (c *connection) bucket(name string) []any {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	kv := must(c.js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: name, History: 2}))
	must(kv.Update(ctx, "a", []byte("2"), must(kv.Create(ctx, "a", []byte("1")))))
	must(kv.PutString(ctx, "a", "3"))
	kv.Update(ctx, "a", []byte("stale"), 2)
	must(kv.PutString(ctx, "b", "1"))
	check(kv.Purge(ctx, "b"))
	check(kv.PurgeDeletes(ctx, jetstream.DeleteMarkersOlderThan(-1)))
	last := must(kv.Get(ctx, "a"))
	result := []any{string(last.Value()), last.Revision()}
	for _, entry := range must(kv.History(ctx, "a")) {
		result = append(result, string(entry.Value()))
	}
	for _, key := range must(kv.Keys(ctx)) {
		result = append(result, key)
	}
	return result
}

func (c *connection) olderBucket(name string) []any {
	kv := must(must(c.nc.JetStream()).CreateKeyValue(&nats.KeyValueConfig{Bucket: name, History: 2}))
	must(kv.Update("a", []byte("2"), must(kv.Create("a", []byte("1")))))
	must(kv.PutString("a", "3"))
	kv.Update("a", []byte("stale"), 2)
	must(kv.PutString("b", "1"))
	check(kv.Purge("b"))
	last := must(kv.Get("a"))
	result := []any{string(last.Value()), last.Revision()}
	for _, entry := range must(kv.History("a")) {
		result = append(result, string(entry.Value()))
	}
	for _, key := range must(kv.Keys()) {
		result = append(result, key)
	}
	return result
}

func (c *connection) objects(name string, data []byte) []any {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	store := must(c.js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: name}))
	for _, key := range []string{"a", "a", "b"} {
		must(store.PutBytes(ctx, key, data))
	}
	check(store.Delete(ctx, "b"))
	check(store.Seal(ctx))
	result := []any{len(must(store.GetBytes(ctx, "a")))}
	for _, info := range must(store.List(ctx)) {
		result = append(result, info.Name)
	}
	return result
}

func (c *connection) olderObjects(name string, data []byte) []any {
	store := must(must(c.nc.JetStream()).CreateObjectStore(&nats.ObjectStoreConfig{Bucket: name}))
	for _, key := range []string{"a", "a", "b"} {
		must(store.PutBytes(key, data))
	}
	check(store.Delete("b"))
	check(store.Seal())
	result := []any{len(must(store.GetBytes("a")))}
	for _, info := range must(store.List()) {
		result = append(result, info.Name)
	}
	return result
}

// nats.go's connections; driver.py defines the commands.

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const timeout = 10 * time.Second

type connection struct {
	nc        *nats.Conn
	js        jetstream.JetStream
	consumer  jetstream.Consumer
	fetched   map[string]jetstream.Msg // By body.
	closed    chan struct{}
	mutex     sync.Mutex       // Guards collected.
	collected map[string][]any // By the command that returns them.
}

// check ends the current command if it has failed.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func decode[T any](text string) (value T) {
	check(json.Unmarshal([]byte(text), &value))
	return value
}

func message(subject, headers, body string) *nats.Msg {
	m := nats.NewMsg(subject)
	m.Data = []byte(body)
	for _, header := range strings.Split(headers, ",") {
		if name, value, found := strings.Cut(header, "="); found {
			m.Header.Add(name, value)
		}
	}
	return m
}

func describe(subject string, body []byte, headers nats.Header) string {
	var pairs []string
	for name, values := range headers {
		pairs = append(pairs, name+"="+strings.Join(values, "+"))
	}
	return subject + "|" + string(body) + "|" + strings.Join(pairs, ",")
}

func describeStored(m jetstream.Msg) string {
	d := must(m.Metadata())
	return fmt.Sprintf("%s|%s|%s|%d|%d|%d|%d|%d", describe(m.Subject(), m.Data(), m.Headers()), d.Stream, d.Consumer,
		d.Sequence.Stream, d.Sequence.Consumer, d.NumDelivered, d.NumPending, d.Timestamp.Unix())
}

func names(lister jetstream.StreamNameLister) (result []any) {
	for name := range lister.Name() {
		result = append(result, name)
	}
	return must(result, lister.Err())
}

// collect appends to a list, and returns the list.
func (c *connection) collect(list string, values ...any) []any {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.collected[list] = append(c.collected[list], values...)
	return c.collected[list]
}

func (c *connection) onMessage(m *nats.Msg) {
	c.collect("received", describe(m.Subject, m.Data, m.Header))
	if m.Reply != "" {
		m.RespondMsg(&nats.Msg{Data: m.Data, Header: m.Header})
	}
}

func (c *connection) onPushed(m *nats.Msg) {
	d := must(m.Metadata())
	c.collect("received", fmt.Sprintf("%s|%s|%s|%d|%d|%d|%d|%d", describe(m.Subject, m.Data, m.Header), d.Stream, d.Consumer,
		d.Sequence.Stream, d.Sequence.Consumer, d.NumDelivered, d.NumPending, d.Timestamp.Unix()))
}

func (c *connection) run(command string, w []string) []any {
	switch command {
	case "connect":
		options := []nats.Option{nats.Timeout(timeout), nats.ClosedHandler(func(*nats.Conn) { close(c.closed) }),
			nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { c.collect("errors", err) })}
		if len(w) > 1 {
			options = append(options, nats.UserInfo(w[1], w[2]), nats.RootCAs(os.Getenv("FLOTILLA_CA_FILE")))
		}
		c.nc = must(nats.Connect(w[0], options...))
		c.js = must(jetstream.New(c.nc, jetstream.WithPublishAsyncTimeout(timeout), jetstream.WithDefaultTimeout(timeout)))
	case "port":
		return []any{strings.Split(c.nc.ConnectedAddr(), ":")[1]}
	case "subscribe":
		subscription := must(c.nc.QueueSubscribe(w[0], strings.Trim(w[1], "-"), c.onMessage))
		if limit := must(strconv.Atoi(w[2])); limit > 0 {
			check(subscription.AutoUnsubscribe(limit))
		}
		check(c.nc.Flush())
	case "publish":
		for _, body := range w[2:] {
			check(c.nc.PublishMsg(message(w[0], w[1], body)))
		}
		check(c.nc.Flush())
	case "request":
		m := must(c.nc.RequestMsg(message(w[0], w[1], w[2]), timeout))
		return []any{describe(m.Subject, m.Data, m.Header)}
	case "received", "errors":
		return c.collect(command)
	case "drain":
		check(c.nc.Drain())
		<-c.closed
	case "close":
		c.nc.Close()
	default:
		return c.runManagement(context.Background(), command, w)
	}
	return nil
}

func (c *connection) runManagement(ctx context.Context, command string, w []string) []any {
	switch command {
	case "add-stream":
		must(c.js.CreateStream(ctx, decode[jetstream.StreamConfig](w[0])))
	case "update-stream":
		must(c.js.UpdateStream(ctx, decode[jetstream.StreamConfig](w[0])))
	case "purge-stream":
		check(must(c.js.Stream(ctx, w[0])).Purge(ctx))
	case "delete-stream":
		check(c.js.DeleteStream(ctx, w[0]))
	case "streams":
		return names(c.js.StreamNames(ctx))
	case "stream":
		info := must(c.js.Stream(ctx, w[0])).CachedInfo()
		return []any{info.State.Msgs, info.State.FirstSeq, info.State.LastSeq, info.State.Consumers, strings.Join(info.Config.Subjects, " ")}
	case "add-consumer":
		must(c.js.CreateOrUpdateConsumer(ctx, w[0], decode[jetstream.ConsumerConfig](w[1])))
	case "delete-consumer":
		check(c.js.DeleteConsumer(ctx, w[0], w[1]))
	case "consumers":
		return names(must(c.js.Stream(ctx, w[0])).ConsumerNames(ctx))
	case "consumer":
		// Only the newer API reports an error's code, and only the older one accepts push consumers.
		if _, err := c.js.Consumer(ctx, w[0], w[1]); err != jetstream.ErrNotPullConsumer {
			check(err)
		}
		info := must(must(c.nc.JetStream(nats.MaxWait(timeout))).ConsumerInfo(w[0], w[1]))
		return []any{info.NumPending, info.NumAckPending, info.Config.MaxDeliver, info.NumWaiting}
	default:
		return c.runJetStream(ctx, command, w)
	}
	return nil
}

func (c *connection) runJetStream(ctx context.Context, command string, w []string) (result []any) {
	switch command {
	case "store":
		ack := must(c.js.PublishMsg(ctx, message(w[0], w[1], w[2])))
		return []any{ack.Stream, ack.Sequence, ack.Duplicate}
	case "store-async":
		var futures []jetstream.PubAckFuture
		for _, body := range w[1:] {
			futures = append(futures, must(c.js.PublishAsync(w[0], []byte(body))))
		}
		for _, future := range futures {
			select {
			case ack := <-future.Ok():
				result = append(result, ack.Sequence)
			case <-future.Err():
				result = append(result, 0)
			}
		}
	case "bucket":
		return append(c.bucket(w[0]), c.olderBucket(w[0]+"-older")...)
	case "objects":
		data := make([]byte, must(strconv.Atoi(w[1])))
		return append(c.objects(w[0], data), c.olderObjects(w[0]+"-older", data)...)
	case "bind":
		c.consumer = must(c.js.Consumer(ctx, w[0], w[1]))
	case "fetch":
		batch := must(c.consumer.Fetch(must(strconv.Atoi(w[0])), jetstream.FetchMaxWait(time.Second)))
		for m := range batch.Messages() {
			c.fetched[string(m.Data())] = m
			result = append(result, describeStored(m))
		}
		check(batch.Error())
	case "push":
		options := []nats.SubOpt{nats.BindStream(w[0])}
		if w[2] != "-" {
			options = append(options, nats.Durable(w[2]))
		}
		must(must(c.nc.JetStream(nats.MaxWait(timeout))).QueueSubscribe(w[1], strings.Trim(w[3], "-"), c.onPushed, options...))
	case "ordered":
		if w[2] == "push" {
			must(must(c.nc.JetStream()).Subscribe(w[1], c.onPushed, nats.BindStream(w[0]), nats.OrderedConsumer(), nats.IdleHeartbeat(time.Second)))
			break
		}
		consumer := must(c.js.OrderedConsumer(ctx, w[0], jetstream.OrderedConsumerConfig{FilterSubjects: w[1:2]}))
		must(consumer.Consume(func(m jetstream.Msg) { c.collect("received", describeStored(m)) }, jetstream.PullExpiry(2*time.Second)))
	case "consume":
		must(c.consumer.Consume(func(m jetstream.Msg) {
			c.collect("received", describeStored(m))
			m.Ack()
		}, jetstream.PullExpiry(4*time.Second)))
	default:
		m := c.fetched[w[0]]
		check(map[string]func() error{"ack": func() error { return m.DoubleAck(ctx) }, "nak": m.Nak, "term": m.Term,
			"delay": func() error { return m.NakWithDelay(time.Hour) }, "progress": m.InProgress}[command]())
	}
	return result
}

func (c *connection) respond(id, command string, words []string) {
	defer func() {
		if err := recover(); err != nil {
			fmt.Println(id, "error", err)
		}
	}()
	fmt.Println(append([]any{id, "ok"}, c.run(command, words)...)...)
}

func main() {
	connections := map[string]*connection{}
	input := bufio.NewScanner(os.Stdin)
	input.Buffer(nil, 1<<21)
	for input.Scan() {
		words := strings.Fields(input.Text())
		id, command, name := words[0], words[1], words[2]
		if command == "connect" {
			connections[name] = &connection{fetched: map[string]jetstream.Msg{}, closed: make(chan struct{}), collected: map[string][]any{}}
		}
		go connections[name].respond(id, command, words[3:])
	}
}

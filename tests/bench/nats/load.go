// Runs one load with nats.go and prints its figures. Any error or unexpected sequence ends the program.
//
//	create URL STREAM
//	delete URL STREAM
//	publish URL STREAM DURATION SIZE      prints confirmed messages per second
//	consume URL STREAM DURATION           prints acknowledged messages per second; stops early at the stream's end
//	push URL STREAM DURATION KIND         the same for a push consumer, which is "acknowledged" or "ordered"
//	bucket URL BUCKET DURATION            prints key-value puts and then gets per second
//	subjects URL STREAM COUNT             stores one message on each of COUNT subjects
//	request URL RESPONDER_URL DURATION    prints the median and the 99th percentile, in microseconds

package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	timeout     = 30 * time.Second
	window      = 4000 // Unconfirmed messages; this is the client's default limit.
	requestSize = 100
	callers     = 64 // Concurrent key-value calls.
	keys        = 1024
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func checkSequence(actual, wanted uint64) {
	if actual != wanted {
		log.Fatalf("got sequence %d instead of %d", actual, wanted)
	}
}

func publish(js jetstream.JetStream, stream string, duration time.Duration, size int) {
	body := make([]byte, size)
	must(rand.Read(body))
	first := must(js.Publish(ctx, stream, body)).Sequence
	var pending []jetstream.PubAckFuture
	var count uint64
	start := time.Now()
	for time.Since(start) < duration || len(pending) > 0 {
		if len(pending) < window && time.Since(start) < duration {
			pending = append(pending, must(js.PublishAsync(stream, body)))
			continue
		}
		select {
		case ack := <-pending[0].Ok():
			count++
			checkSequence(ack.Sequence, first+count)
		case err := <-pending[0].Err():
			check(err)
		}
		pending = pending[1:]
	}
	fmt.Println(float64(count) / time.Since(start).Seconds())
}

func consume(stream jetstream.Stream, duration time.Duration) {
	consumer := must(stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "worker"}))
	start := time.Now()
	// A busy NATS cluster can leave a pull unanswered. The client then repeats it, as an application's would.
	messages := must(consumer.Messages(jetstream.PullExpiry(2*time.Second), jetstream.WithMessagesErrOnMissingHeartbeat(false)))
	for count := uint64(1); ; count++ {
		m := must(messages.Next())
		checkSequence(must(m.Metadata()).Sequence.Stream, count)
		if count == stream.CachedInfo().State.LastSeq || time.Since(start) >= duration {
			check(m.DoubleAck(ctx))
			fmt.Println(float64(count) / time.Since(start).Seconds())
			return
		}
		check(m.Ack())
	}
}

func push(nc *nats.Conn, stream jetstream.Stream, duration time.Duration, isOrdered bool) {
	info, kind := stream.CachedInfo(), nats.ManualAck()
	if isOrdered {
		kind = nats.OrderedConsumer()
	}
	start := time.Now()
	subscription := must(must(nc.JetStream(nats.MaxWait(timeout))).SubscribeSync("", nats.BindStream(info.Config.Name), kind))
	for count := uint64(1); ; count++ {
		m := must(subscription.NextMsg(timeout))
		checkSequence(must(m.Metadata()).Sequence.Stream, count)
		if !isOrdered {
			check(m.Ack())
		}
		if count == info.State.LastSeq || time.Since(start) >= duration {
			fmt.Println(float64(count) / time.Since(start).Seconds())
			check(subscription.Unsubscribe())
			return
		}
	}
}

// repeat calls the function concurrently, for at least the duration and once for each key, and returns the calls per second.
func repeat(duration time.Duration, call func(key string)) float64 {
	var count atomic.Int64
	var group sync.WaitGroup
	start := time.Now()
	for i := 0; i < callers; i++ {
		group.Add(1)
		go func() {
			defer group.Done()
			for time.Since(start) < duration || count.Load() < keys {
				call(fmt.Sprint("key", count.Add(1)%keys))
			}
		}()
	}
	group.Wait()
	return float64(count.Load()) / time.Since(start).Seconds()
}

func bucket(js jetstream.JetStream, name string, duration time.Duration) {
	kv, value := must(js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: name, Replicas: 3})), make([]byte, requestSize)
	fmt.Println(repeat(duration, func(key string) { must(kv.Put(ctx, key, value)) }))
	time.Sleep(time.Second / 2) // Any replica of NATS may respond, even if it lacks the last puts.
	fmt.Println(repeat(duration, func(key string) { must(kv.Get(ctx, key)) }))
	check(js.DeleteKeyValue(ctx, name))
}

func subjects(js jetstream.JetStream, name string, count int) {
	stream := must(js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}, Replicas: 3, MaxMsgsPerSubject: 1}))
	for sent := 0; sent < count; {
		for end := min(sent+window/2, count); sent < end; sent++ {
			must(js.PublishAsync(fmt.Sprintf("%s.device.%08d", name, sent), make([]byte, requestSize)))
		}
		<-js.PublishAsyncComplete()
	}
	checkSequence(must(stream.Info(ctx)).State.NumSubjects, uint64(count))
}

func request(requester, responder *nats.Conn, duration time.Duration) {
	subject, body := nats.NewInbox(), make([]byte, requestSize)
	must(responder.Subscribe(subject, func(m *nats.Msg) { check(m.Respond(m.Data)) }))
	for warm := 0; warm < 100; { // The subscription needs a moment to reach the requester's node.
		if _, err := requester.Request(subject, body, timeout); err != nats.ErrNoResponders {
			check(err)
			warm++
		}
	}
	var latencies []float64
	for start := time.Now(); time.Since(start) < duration; {
		sent := time.Now()
		must(requester.Request(subject, body, timeout))
		latencies = append(latencies, time.Since(sent).Seconds()*1e6)
	}
	slices.Sort(latencies)
	fmt.Println(latencies[len(latencies)/2], latencies[len(latencies)*99/100])
}

func main() {
	nc, w := must(nats.Connect(os.Args[2], nats.NoReconnect())), os.Args[3:]
	js := must(jetstream.New(nc, jetstream.WithDefaultTimeout(timeout)))
	switch os.Args[1] {
	case "create":
		must(js.CreateStream(ctx, jetstream.StreamConfig{Name: w[0], Replicas: 3}))
	case "delete":
		check(js.DeleteStream(ctx, w[0]))
	case "publish":
		publish(js, w[0], must(time.ParseDuration(w[1])), must(strconv.Atoi(w[2])))
	case "consume":
		consume(must(js.Stream(ctx, w[0])), must(time.ParseDuration(w[1])))
	case "push":
		push(nc, must(js.Stream(ctx, w[0])), must(time.ParseDuration(w[1])), w[2] == "ordered")
	case "bucket":
		bucket(js, w[0], must(time.ParseDuration(w[1])))
	case "subjects":
		subjects(js, w[0], must(strconv.Atoi(w[1])))
	case "request":
		request(nc, must(nats.Connect(w[0])), must(time.ParseDuration(w[1])))
	default:
		log.Fatal("unknown command: ", os.Args[1])
	}
}

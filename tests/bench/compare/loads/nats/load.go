// The loads of nats.go, on the three nodes of $NATS_URL. ../../measure.py describes the interface.
//
//	publish      publishes messages of 1 KiB through the stream's leader
//	pull COUNT   stores COUNT such messages, and consumes and acknowledges them again and again
//	get          reads key-value entries of 100 B through a follower
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"math"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	timeout     = 30 * time.Second
	window      = 4000 // Unconfirmed messages; this is the client's default limit.
	messageSize = 1024
	valueSize   = 100
	callers     = 64 // Concurrent key-value calls.
	keys        = 1024
)

var (
	ctx  = context.Background()
	name = fmt.Sprint("bench-", os.Getpid())
	urls = strings.Split(os.Getenv("NATS_URL"), ",")
)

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

func connect(url string) jetstream.JetStream {
	return must(jetstream.New(must(nats.Connect(url, nats.NoReconnect())), jetstream.WithDefaultTimeout(timeout)))
}

// connectTo returns a connection to the stream's leader or to a follower, so that no result depends on who won the election.
func connectTo(stream jetstream.Stream, wantsLeader bool) jetstream.JetStream {
	leader := must(stream.Info(ctx)).Cluster.Leader
	for _, url := range urls {
		js := connect(url)
		if leader != "" && (js.Conn().ConnectedServerName() == leader) == wantsLeader {
			return js
		}
		js.Conn().Close()
	}
	log.Fatalf("the stream's leader %q is none of the nodes", leader)
	return nil
}

func publish(js jetstream.JetStream, duration time.Duration, limit uint64) (uint64, time.Duration) {
	body := make([]byte, messageSize)
	must(rand.Read(body))
	first := must(js.Publish(ctx, name, body)).Sequence
	var pending []jetstream.PubAckFuture
	var count uint64
	for start := time.Now(); ; {
		if len(pending) < window && count < limit && time.Since(start) < duration {
			pending = append(pending, must(js.PublishAsync(name, body)))
			continue
		}
		if len(pending) == 0 {
			return count, time.Since(start)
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
}

// pullOnce reads the stream with a new consumer, until its end or that of the duration. Creating the consumer does not count.
func pullOnce(stream jetstream.Stream, duration time.Duration) (uint64, time.Duration) {
	worker := fmt.Sprint("worker-", time.Now().UnixNano())
	consumer := must(stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: worker}))
	defer func() { check(stream.DeleteConsumer(ctx, worker)) }()
	start := time.Now()
	// A busy NATS cluster can leave a pull unanswered. The client then repeats it, as an application's would.
	messages := must(consumer.Messages(jetstream.PullExpiry(2*time.Second), jetstream.WithMessagesErrOnMissingHeartbeat(false)))
	defer messages.Stop()
	for count := uint64(1); ; count++ {
		m := must(messages.Next())
		checkSequence(must(m.Metadata()).Sequence.Stream, count)
		if count == stream.CachedInfo().State.LastSeq || time.Since(start) >= duration {
			deadline, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			check(m.DoubleAck(deadline))
			return count, time.Since(start)
		}
		check(m.Ack())
	}
}

func pull(stream jetstream.Stream, duration time.Duration) (count uint64, elapsed time.Duration) {
	for elapsed < duration {
		messages, pass := pullOnce(stream, duration-elapsed)
		count, elapsed = count+messages, elapsed+pass
	}
	return count, elapsed
}

func get(kv jetstream.KeyValue, duration time.Duration) (uint64, time.Duration) {
	var count atomic.Uint64
	var group sync.WaitGroup
	start := time.Now()
	for range callers {
		group.Go(func() {
			for time.Since(start) < duration {
				must(kv.Get(ctx, fmt.Sprint("key", count.Add(1)%keys)))
			}
		})
	}
	group.Wait()
	return count.Load(), time.Since(start)
}

func serve(load func(time.Duration) (uint64, time.Duration)) {
	for seconds := 0.0; ; {
		if _, err := fmt.Scan(&seconds); err != nil {
			return
		}
		count, elapsed := load(time.Duration(seconds * float64(time.Second)))
		fmt.Printf("{\"messages\": %d, \"seconds\": %f}\n", count, elapsed.Seconds())
	}
}

func serveStream(js jetstream.JetStream) {
	js = connectTo(must(js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: 3})), true)
	if os.Args[1] == "publish" {
		serve(func(duration time.Duration) (uint64, time.Duration) { return publish(js, duration, math.MaxUint64) })
	} else {
		publish(js, timeout, must(strconv.ParseUint(os.Args[2], 10, 64)))
		stream := must(js.Stream(ctx, name))
		serve(func(duration time.Duration) (uint64, time.Duration) { return pull(stream, duration) })
	}
	check(js.DeleteStream(ctx, name))
}

func serveBucket(js jetstream.JetStream) {
	kv := must(js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: name, Replicas: 3}))
	for key := range keys {
		must(kv.Put(ctx, fmt.Sprint("key", key), make([]byte, valueSize)))
	}
	time.Sleep(time.Second) // Any replica of NATS may respond, even if it lacks the last puts.
	kv = must(connectTo(must(js.Stream(ctx, "KV_"+name)), false).KeyValue(ctx, name))
	serve(func(duration time.Duration) (uint64, time.Duration) { return get(kv, duration) })
	check(js.DeleteKeyValue(ctx, name))
}

func main() {
	switch os.Args[1] {
	case "publish", "pull":
		serveStream(connect(urls[0]))
	case "get":
		serveBucket(connect(urls[0]))
	default:
		log.Fatal("unknown load: ", os.Args[1])
	}
}

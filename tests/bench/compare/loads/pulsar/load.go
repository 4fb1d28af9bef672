// Sends messages of 1 KiB to one topic with Pulsar's Go client, and consumes them. ../../measure.py describes the interface.
// The arguments are "batched WINDOW" or "unbatched WINDOW".
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/apache/pulsar-client-go/pulsar"
	pulsarlog "github.com/apache/pulsar-client-go/pulsar/log"
)

const topic, size, backlogMax = "bench", 1024, 20_000

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	client := must(pulsar.NewClient(pulsar.ClientOptions{URL: os.Getenv("PULSAR_URL"), Logger: pulsarlog.DefaultNopLogger()}))
	consumer := must(client.Subscribe(pulsar.ConsumerOptions{Topic: topic, SubscriptionName: "bench", Type: pulsar.Shared}))
	producer := must(client.CreateProducer(pulsar.ProducerOptions{
		Topic: topic, DisableBatching: os.Args[1] == "unbatched", MaxPendingMessages: must(strconv.Atoi(os.Args[2]))}))
	backlog := make(chan struct{}, backlogMax)
	var unreceived sync.WaitGroup
	go func() {
		for message := range consumer.Chan() {
			check(consumer.Ack(message))
			<-backlog
			unreceived.Done()
		}
	}()
	body := make([]byte, size)
	must(rand.Read(body))
	for seconds := 0.0; ; {
		if _, err := fmt.Scan(&seconds); err != nil {
			break
		}
		start, count := time.Now(), 0
		for ; time.Since(start).Seconds() < seconds; count++ {
			backlog <- struct{}{}
			unreceived.Add(1)
			producer.SendAsync(context.Background(), &pulsar.ProducerMessage{Payload: body},
				func(_ pulsar.MessageID, _ *pulsar.ProducerMessage, err error) { check(err) })
		}
		unreceived.Wait()
		fmt.Printf("{\"messages\": %d, \"seconds\": %f}\n", count, time.Since(start).Seconds())
	}
	check(consumer.Unsubscribe())
}

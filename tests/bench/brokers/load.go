// Sends messages of 1 KiB to one topic with Pulsar's Go client, and consumes them. The file "run" describes the interface.
// The arguments are the topic, and then "batched WINDOW" or "unbatched WINDOW".
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync/atomic"

	"github.com/apache/pulsar-client-go/pulsar"
	pulsarlog "github.com/apache/pulsar-client-go/pulsar/log"
)

const size, backlogMax = 1024, 20_000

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
	topic := os.Args[1]
	client := must(pulsar.NewClient(pulsar.ClientOptions{URL: os.Getenv("PULSAR_URL"), Logger: pulsarlog.DefaultNopLogger()}))
	consumer := must(client.Subscribe(pulsar.ConsumerOptions{Topic: topic, SubscriptionName: "bench", Type: pulsar.Shared}))
	producer := must(client.CreateProducer(pulsar.ProducerOptions{
		Topic: topic, DisableBatching: os.Args[2] == "unbatched", MaxPendingMessages: must(strconv.Atoi(os.Args[3]))}))
	backlog := make(chan struct{}, backlogMax)
	var received atomic.Uint64
	go func() {
		body := make([]byte, size)
		must(rand.Read(body))
		for {
			backlog <- struct{}{}
			producer.SendAsync(context.Background(), &pulsar.ProducerMessage{Payload: body},
				func(_ pulsar.MessageID, _ *pulsar.ProducerMessage, err error) { check(err) })
		}
	}()
	go func() {
		for message := range consumer.Chan() {
			check(consumer.Ack(message))
			received.Add(1)
			<-backlog
		}
	}()
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		fmt.Println(received.Load())
	}
}

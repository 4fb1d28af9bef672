// sarama, with the loop of its consumer group example, which ends if Consume fails. See ../clients.py.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
)

const (
	lanes = 3
	pace  = 200 * time.Millisecond
)

type handler struct{}

func (handler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (handler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case message, isOpen := <-claim.Messages():
			if !isOpen {
				return nil
			}
			fmt.Printf("received %d %s\n", message.Partition, message.Value)
			session.MarkMessage(message, "")
		case <-session.Context().Done():
			return nil
		}
	}
}

func produce(producer sarama.SyncProducer, topic string, lane int32) {
	for number := 0; ; number++ {
		message := &sarama.ProducerMessage{Topic: topic, Partition: lane, Value: sarama.StringEncoder(strconv.Itoa(number))}
		if _, _, err := producer.SendMessage(message); err != nil {
			fmt.Println("failed", err)
		} else {
			fmt.Println("sent", lane, number)
		}
		time.Sleep(pace)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	sarama.Logger = log.Default()
	servers, name := strings.Split(os.Args[1], ","), os.Args[2]
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true // SyncProducer requires it.
	config.Producer.Partitioner = sarama.NewManualPartitioner
	producer, err := sarama.NewSyncProducer(servers, config)
	check(err)
	for lane := int32(0); lane < lanes; lane++ {
		go produce(producer, name, lane)
	}
	group, err := sarama.NewConsumerGroup(servers, name, sarama.NewConfig())
	check(err)
	for {
		check(group.Consume(context.Background(), []string{name}, handler{}))
	}
}

// The commands that ../transactions.py defines, for franz-go and sarama.

package main

import (
	"context"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	sessionTimeout    = 6 * time.Second
	heartbeatInterval = 500 * time.Millisecond
)

type transactor interface {
	transact(id string) error
	copy(id, input, output string) error
}

// runSteps runs the lines of the standard input.
func runSteps(steps map[string]func() error, send func(topic string, partition int32, value string) error) error {
	steps["send"] = func() error {
		var topic, value string
		var partition int32
		must(fmt.Scan(&topic, &partition, &value))
		return send(topic, partition, value)
	}
	fmt.Println("result ok")
	for step := ""; ; {
		if _, err := fmt.Scan(&step); err != nil {
			return err
		}
		if err := steps[step](); err != nil {
			fmt.Println("result", err)
		} else {
			fmt.Println("result ok")
		}
	}
}

func (franz) transact(id string) error {
	ctx := context.Background()
	cl := must(franzClient(kgo.TransactionalID(id), kgo.RecordPartitioner(kgo.ManualPartitioner())))
	if _, _, err := cl.ProducerID(ctx); err != nil {
		return err
	}
	return runSteps(map[string]func() error{
		"begin":  cl.BeginTransaction,
		"commit": func() error { return cl.EndTransaction(ctx, kgo.TryCommit) },
		"abort":  func() error { return cl.EndTransaction(ctx, kgo.TryAbort) },
	}, func(topic string, partition int32, value string) error {
		return cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)}).FirstErr()
	})
}

func (franz) copy(id, input, output string) error {
	ctx := context.Background()
	session := must(kgo.NewGroupTransactSession(kgo.SeedBrokers(bootstrap...), kgo.TransactionalID(id), kgo.ConsumerGroup(id),
		kgo.ConsumeTopics(input), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.SessionTimeout(sessionTimeout), kgo.HeartbeatInterval(heartbeatInterval)))
	// Aborts the predecessor's transaction, whose pending offsets would delay the first fetch until its timeout.
	if _, _, err := session.Client().ProducerID(ctx); err != nil {
		return err
	}
	for {
		records := session.PollFetches(ctx).Records()
		if err := session.Begin(); err != nil {
			return err
		}
		var copies []*kgo.Record
		for _, r := range records {
			copies = append(copies, &kgo.Record{Topic: output, Partition: r.Partition, Value: r.Value})
		}
		committed, err := session.End(ctx, session.ProduceSync(ctx, copies...).FirstErr() == nil)
		if err != nil {
			return err
		}
		if committed && len(records) > 0 {
			fmt.Println("copied")
		}
	}
}

func saramaTransactionConfig(id string) *sarama.Config {
	c := saramaConfig()
	c.Net.MaxOpenRequests = 1
	c.Producer.Idempotent, c.Producer.Transaction.ID = true, id
	c.Producer.Partitioner = sarama.NewManualPartitioner
	c.Consumer.IsolationLevel = sarama.ReadCommitted
	c.Consumer.Group.Session.Timeout = sessionTimeout
	return c
}

func saramaMessage(topic string, partition int32, value string) *sarama.ProducerMessage {
	return &sarama.ProducerMessage{Topic: topic, Partition: partition, Value: sarama.StringEncoder(value)}
}

func (saramaClient) transact(id string) error {
	p := must(sarama.NewSyncProducer(bootstrap, saramaTransactionConfig(id)))
	return runSteps(map[string]func() error{"begin": p.BeginTxn, "commit": p.CommitTxn, "abort": p.AbortTxn},
		func(topic string, partition int32, value string) error {
			_, _, err := p.SendMessage(saramaMessage(topic, partition, value))
			return err
		})
}

// saramaCopier shares one producer between the goroutines of all partitions.
type saramaCopier struct {
	sync.Mutex
	producer      sarama.SyncProducer
	group, output string
}

func (*saramaCopier) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*saramaCopier) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (c *saramaCopier) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for first := range claim.Messages() {
		if err := c.copyAvailable(first, claim.Messages()); err != nil {
			log.Fatal(err)
		}
		fmt.Println("copied")
	}
	return nil
}

// copyAvailable copies m and the messages that have arrived after it, in one transaction.
func (c *saramaCopier) copyAvailable(m *sarama.ConsumerMessage, more <-chan *sarama.ConsumerMessage) error {
	c.Lock()
	defer c.Unlock()
	copies := []*sarama.ProducerMessage{saramaMessage(c.output, m.Partition, string(m.Value))}
	for len(more) > 0 {
		m = <-more
		copies = append(copies, saramaMessage(c.output, m.Partition, string(m.Value)))
	}
	if err := c.producer.BeginTxn(); err != nil {
		return err
	}
	if err := c.producer.SendMessages(copies); err != nil {
		return fmt.Errorf("send: %w", err)
	}
	if err := c.producer.AddMessageToTxn(m, c.group, nil); err != nil {
		return err
	}
	return c.producer.CommitTxn()
}

func (saramaClient) copy(id, input, output string) error {
	copier := &saramaCopier{producer: must(sarama.NewSyncProducer(bootstrap, saramaTransactionConfig(id))), group: id, output: output}
	group := must(sarama.NewConsumerGroup(bootstrap, id, saramaTransactionConfig(id)))
	// Consume returns nil at the end of each session. It returns an error while sarama keeps a dead coordinator.
	for {
		if err := group.Consume(context.Background(), []string{input}, copier); err != nil {
			return fmt.Errorf("consume: %w", err)
		}
	}
}

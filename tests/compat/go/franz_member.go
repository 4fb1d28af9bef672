// A franz-go member that uses the protocol of KIP-848; ../consumer_protocol.py defines its behavior.

package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func runFranzMember(topic, group string, stopped func() bool) error {
	name := os.Getenv("COMPAT_MEMBER")
	report := func(event string) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			for _, p := range partitions[topic] {
				fmt.Println(name, event, p)
			}
		}
	}
	cl, err := franzClient(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.ServerSideBalancer(),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.OnPartitionsAssigned(report("assigned")), kgo.OnPartitionsRevoked(report("revoked")),
		kgo.OnPartitionsLost(report("lost")))
	if err != nil {
		return err
	}
	defer cl.Close()
	for err == nil && !stopped() {
		cl.PollFetches(within(20 * time.Millisecond)).EachRecord(func(r *kgo.Record) {
			fmt.Println(name, "record", r.Partition, r.Offset, string(r.Value))
		})
		if len(cl.UncommittedOffsets()) > 0 {
			err = cl.CommitUncommittedOffsets(within(30 * time.Second))
		}
		cl.AllowRebalance()
	}
	return err
}

// franz-go's share consumers; ../share/driver.py defines the commands.

package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var ackStatuses = map[string]kgo.AckStatus{"accept": kgo.AckAccept, "release": kgo.AckRelease, "reject": kgo.AckReject,
	"renew": kgo.AckRenew}

type shareConsumer struct {
	client  *kgo.Client
	records map[string]*kgo.Record // By value.
	mutex   sync.Mutex             // Guards results.
	results []string
}

func (c *shareConsumer) onAcks(_ *kgo.Client, results kgo.ShareAckResults) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for _, r := range results {
		outcome := "ok"
		if r.Err != nil {
			outcome = strings.ReplaceAll(r.Err.Error(), " ", "_")
		}
		c.results = append(c.results, fmt.Sprintf("%d=%s", r.Partition, outcome))
	}
}

func (c *shareConsumer) run(command string, arguments []string) (words []string, err error) {
	switch command {
	case "open": // This client has no modes: a poll accepts the earlier records that were not acknowledged.
		settings := []kgo.Opt{kgo.ShareGroup(arguments[0]), kgo.ConsumeTopics(arguments[1]), kgo.ShareAckCallback(c.onAcks),
			// With a strict limit the client waits at each node in turn, and by default it looks for new leaders every 5 s.
			kgo.FetchMaxWait(100 * time.Millisecond), kgo.MetadataMinAge(250 * time.Millisecond)}
		if limit := must(strconv.Atoi(arguments[3])); limit > 0 {
			settings = append(settings, kgo.ShareMaxRecords(int32(limit)), kgo.ShareMaxRecordsStrict())
		}
		c.client, err = franzClient(settings...)
	case "poll":
		ctx := within(500 * time.Millisecond)
		fetches := c.client.PollFetches(ctx)
		for _, r := range fetches.Records() {
			c.records[string(r.Value)] = r
			words = append(words, fmt.Sprintf("%s=%d", r.Value, r.DeliveryCount()))
		}
		if !errors.Is(fetches.Err(), ctx.Err()) {
			err = fetches.Err()
		}
	case "ack":
		for _, value := range arguments[1:] {
			c.records[value].Ack(ackStatuses[arguments[0]])
		}
	case "commit":
		err = c.client.FlushAcks(within(time.Minute))
		c.mutex.Lock()
		defer c.mutex.Unlock()
		words, c.results = c.results, nil
	case "close":
		c.client.Close()
	}
	return words, err
}

func runFranzShare() error {
	consumers := map[string]*shareConsumer{}
	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		words := strings.Fields(input.Text())
		id, command, name := words[0], words[1], words[2]
		if command == "open" {
			consumers[name] = &shareConsumer{records: map[string]*kgo.Record{}}
		}
		go func(c *shareConsumer) {
			if result, err := c.run(command, words[3:]); err != nil {
				fmt.Println(id, "error", err)
			} else {
				fmt.Println(id, "ok", strings.Join(result, " "))
			}
		}(consumers[name])
	}
	return input.Err()
}

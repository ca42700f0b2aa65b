// A member of the group "g" on the topic "t" that asks for the consumer protocol: member BOOTSTRAP NAME.
// tests/judge/consumer_processes.py describes its output. It leaves the group when its input ends.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func report(event string) func(context.Context, *kgo.Client, map[string][]int32) {
	return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
		for _, partition := range partitions["t"] {
			fmt.Println(os.Args[2], event, partition)
		}
	}
}

func main() {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.ClientID(os.Args[2]),
		kgo.ConsumerGroup("g"),
		kgo.ConsumeTopics("t"),
		kgo.ServerSideBalancer(),
		kgo.OnPartitionsAssigned(report("takes")),
		kgo.OnPartitionsRevoked(report("gives")),
		kgo.OnPartitionsLost(report("loses")),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	for ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			fmt.Println(os.Args[2], "reads", string(record.Value))
		})
	}
}

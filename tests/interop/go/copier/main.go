// Copies the topic "input" to "output" in transactions, as a member of a group: copier BOOTSTRAP NUMBER.
// Exits after an error, and the test starts it again.
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(os.Args[1]),
		kgo.TransactionalID("copier-"+os.Args[2]),
		kgo.ConsumerGroup("copiers"),
		kgo.ConsumeTopics("input"),
		kgo.SessionTimeout(6*time.Second),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.RequireStableFetchOffsets(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	)
	check(err)
	ctx := context.Background()
	for {
		var copies []*kgo.Record
		for _, record := range session.PollRecords(ctx, 20).Records() {
			copies = append(copies, &kgo.Record{Topic: "output", Partition: record.Partition, Value: record.Value})
		}
		check(session.Begin())
		check(session.ProduceSync(ctx, copies...).FirstErr())
		_, err := session.End(ctx, kgo.TryCommit)
		check(err)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

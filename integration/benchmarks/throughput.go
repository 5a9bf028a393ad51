//go:build benchmarks

package main

import "fmt"

// throughput measures the record sizes and partition counts that the comparison with Kafka leaves out.
func throughput(r *Run) error {
	c, err := r.cluster(3, "cluster")
	if err != nil {
		return err
	}
	defer c.Close()
	topics := 0
	produce := func(partitions, size, records int) (benchReport, error) {
		topics++
		return r.bench(c.Bootstrap(), "produce", "--create", "--delete", "--topic", fmt.Sprint("topic-", topics), "--acks", "all",
			"--partitions", partitions, "--replication-factor", 3, "--record-size", size, "--records", records)
	}
	if _, err := produce(16, 100, 500_000); err != nil { // warm-up
		return err
	}
	for _, load := range []struct {
		name                      string
		partitions, size, records int
	}{
		{"16 KiB, 16 partitions", 16, 16 << 10, 60_000},
		{"100 B, one partition", 1, 100, 2_000_000},
		{"1 KiB, one partition", 1, 1024, 400_000},
		{"16 KiB, one partition", 1, 16 << 10, 40_000},
	} {
		var rates []float64
		for range r.rounds(5, 1) {
			result, err := produce(load.partitions, load.size, r.rounds(load.records, load.records/20))
			if err != nil {
				return err
			}
			rates = append(rates, result.Rate)
		}
		r.info("Produce, "+load.name, "records/s", median(rates), rates)
	}
	return nil
}

// queues measures one queue with Balsa's own AMQP client, which uses less CPU time than amqp091-go.
func queues(r *Run) error {
	c, err := r.cluster(3, "cluster")
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := r.bench(c.Bootstrap(), "publish", "--queue-type", "quorum", "--messages", 100_000, "--delete"); err != nil { // warm-up
		return err
	}
	messages := r.rounds(3_000_000, 100_000)
	var publishes, deliveries []float64
	for range r.rounds(5, 1) {
		published, err := r.bench(c.Bootstrap(), "publish", "--queue-type", "quorum", "--messages", messages)
		if err != nil {
			return err
		}
		delivered, err := r.bench(c.Bootstrap(), "deliver", "--queue-type", "quorum", "--messages", messages, "--delete")
		if err != nil {
			return err
		}
		publishes, deliveries = append(publishes, published.Rate), append(deliveries, delivered.Rate)
	}
	r.atLeast("Publish with confirms, 100 B", "messages/s", median(publishes), 300_000, publishes)
	r.atLeast("Consume with acknowledgements, 100 B", "messages/s", median(deliveries), 300_000, deliveries)
	return nil
}

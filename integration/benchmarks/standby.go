//go:build benchmarks

package main

import (
	"fmt"
	"net"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/mirrors"
	"github.com/balsa-broker/balsa/internal/retry"
)

// standby measures mirrors between two clusters of Balsa.
func standby(r *Run) error {
	if err := r.distantCopy(); err != nil {
		return err
	}
	return r.largeStandby()
}

// distantCopy measures the first copy between two single brokers with a round trip of 50 ms.
func (r *Run) distantCopy() error {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer socket.Close()
	source, err := r.start(harness.Options{
		Nodes: 1, Dir: filepath.Join(r.dir, "far"),
		Set: []string{"advertised.listeners=PLAINTEXT://" + socket.Addr().String()},
	})
	if err != nil {
		return err
	}
	defer source.Close()
	proxy := &delayProxy{to: source.Nodes[0].KafkaAddr}
	go proxy.serve(socket)
	target, err := r.cluster(1, "near")
	if err != nil {
		return err
	}
	defer target.Close()
	records := r.rounds(500_000, 100_000)
	for _, partitions := range []int32{bulkPartitions, 1} {
		topic := fmt.Sprint("distant-", partitions)
		proxy.delay.Store(0)
		if _, err := r.fill(source, topic, partitions, records); err != nil {
			return err
		}
		proxy.delay.Store(int64(25 * time.Millisecond))
		ctx := r.timeout(5 * time.Minute)
		_, err := mirrors.Command(ctx, target, "mirror", "create", topic,
			"--from", socket.Addr().String(), "--topics", topic)
		if err != nil {
			return err
		}
		rate, err := copyRate(ctx, target, topic, records)
		if err != nil {
			return err
		}
		r.atLeast(fmt.Sprintf("First copy between two brokers 50 ms apart, partitions: %d", partitions), "MB/s",
			rate*1024/1e6, 50, nil)
	}
	return nil
}

// delayProxy forwards connections, and delays their data in both directions. It does not model the window of TCP.
type delayProxy struct {
	to    string
	delay atomic.Int64 // in nanoseconds
}

// serve returns when the socket is closed.
func (p *delayProxy) serve(socket net.Listener) {
	for {
		client, err := socket.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp", p.to)
		if err != nil {
			_ = client.Close()
			continue
		}
		go p.forward(client, server)
		go p.forward(server, client)
	}
}

func (p *delayProxy) forward(from, to net.Conn) {
	type chunk struct {
		due  time.Time
		data []byte
	}
	chunks := make(chan chunk, 1024)
	go func() {
		defer to.Close()
		for c := range chunks {
			time.Sleep(time.Until(c.due))
			if _, err := to.Write(c.data); err != nil {
				_ = from.Close()
			}
		}
	}()
	defer close(chunks)
	buffer := make([]byte, 256<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		chunks <- chunk{time.Now().Add(time.Duration(p.delay.Load())), append([]byte(nil), buffer[:n]...)}
	}
}

// largeStandby measures the idle cost of three topics with 1,000 partitions each, and the failover of one of them.
func (r *Run) largeStandby() error {
	ctx := r.timeout(10 * time.Minute)
	size := r.sized(1000)
	source, err := r.cluster(3, "primary", "balsa.replica.sleep.ms=1000")
	if err != nil {
		return err
	}
	defer source.Close()
	var topics []string
	var partitions []partitionID
	for _, prefix := range []string{"a", "b", "c"} {
		if partitions, err = createPartitions(ctx, source, prefix, size); err != nil {
			return err
		}
		if err := writeEach(ctx, source, partitions); err != nil {
			return err
		}
		topics = append(topics, partitions[0].topic)
	}
	// idle returns the cores that each cluster uses once its partitions sleep.
	idle := func(clusters ...*harness.Cluster) (cores []float64, err error) {
		for _, c := range clusters {
			if err := c.WaitAsleep(ctx, topics...); err != nil {
				return nil, err
			}
		}
		for _, c := range clusters {
			cores = append(cores, cpuSeconds(c.Nodes))
		}
		length := time.Duration(r.rounds(20, 5)) * time.Second
		err = retry.Sleep(ctx, length)
		for i, c := range clusters {
			cores[i] = (cpuSeconds(c.Nodes) - cores[i]) / length.Seconds()
		}
		return cores, err
	}
	plain, err := idle(source)
	if err != nil {
		return err
	}
	target, err := r.cluster(3, "standby", "balsa.replica.sleep.ms=1000")
	if err != nil {
		return err
	}
	defer target.Close()
	_, err = mirrors.Command(ctx, target, "mirror", "create", "primary", "--from", mirrors.Brokers(source), "--wait")
	if err != nil {
		return err
	}
	mirrored, err := idle(source, target)
	if err != nil {
		return err
	}
	title := "Additional CPU for " + report.Quantity(float64(3*size), "idle mirrored partitions")
	r.atMost(title+", in the standby", "cores", mirrored[1]-plain[0], 0.1, nil)
	r.info(title+", in the primary", "cores", mirrored[0]-plain[0], nil)

	source.Close()
	start := time.Now()
	_, err = mirrors.Command(ctx, target, "mirror", "failover", "primary", "--topics", topics[2], "--yes")
	if err != nil {
		return err
	}
	r.atMost("Failover of "+report.Quantity(float64(size), "sleeping partitions"), "s",
		time.Since(start).Seconds(), 5, nil)
	if err := writeEach(ctx, target, partitions); err != nil {
		return err
	}
	r.info("Failover, and a write to each of these partitions", "s", time.Since(start).Seconds(), nil)
	return nil
}

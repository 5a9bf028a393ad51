//go:build benchmarks

package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/balsa-broker/balsa/integration/harness"
)

// tlsCost runs the same loads alternately through a plaintext listener and a TLS listener of the same brokers.
func tlsCost(r *Run) error {
	bin, err := harness.Build()
	if err != nil {
		return err
	}
	secure := filepath.Join(r.dir, "secure")
	if out, err := exec.Command(bin, "cert", "create", secure, "--hosts", "localhost").CombinedOutput(); err != nil {
		return fmt.Errorf("balsa cert create: %w: %s", err, out)
	}
	c, err := r.start(harness.Options{
		Nodes: 3, Dir: filepath.Join(r.dir, "cluster"), Listeners: []string{"PLAINTEXT", "SSL"},
		Set: []string{"ssl.keystore.location=" + filepath.Join(secure, "localhost.pem")},
	})
	if err != nil {
		return err
	}
	defer c.Close()
	listeners := [2]struct {
		name  string
		flags []any
	}{{"PLAINTEXT", nil}, {"SSL", []any{"--ca-file", filepath.Join(secure, "ca.crt")}}}
	fill := func(topic string, size, records int, more ...any) []any {
		return append(more, "--create", "--topic", topic, "--partitions", 16, "--replication-factor", 3,
			"--record-size", size, "--records", records)
	}
	if _, err := r.bench(c.Bootstrap(), "produce", fill("read", 1024, r.rounds(2_000_000, 50_000))...); err != nil {
		return err
	}
	for _, load := range []struct {
		name, command string
		args          []any
		compareCPU    bool // compare the brokers' CPU time instead of the rate
	}{
		{"Produce, 1 KiB", "produce", fill("write", 1024, r.rounds(1_000_000, 50_000), "--delete"), false},
		{"Consume, 1 KiB", "consume", []any{"--topic", "read"}, false},
		{"Produce, 100 B", "produce", fill("write", 100, r.rounds(5_000_000, 200_000), "--delete"), true},
	} {
		var rates, cpu [2][]float64
		for range r.rounds(5, 1) {
			for i, listener := range listeners {
				before := cpuSeconds(c.Nodes)
				result, err := r.bench(c.Addresses(listener.name), load.command, slices.Concat(load.args, listener.flags)...)
				if err != nil {
					return fmt.Errorf("%s: %w", listener.name, err)
				}
				rates[i], cpu[i] = append(rates[i], result.Rate), append(cpu[i], cpuSeconds(c.Nodes)-before)
			}
		}
		if load.compareCPU {
			r.atMost(load.name+": CPU time with TLS, relative to plaintext", "%", 100*median(cpu[1])/median(cpu[0]), 120, nil)
		} else {
			r.atLeast(load.name+": rate with TLS, relative to plaintext", "%", 100*median(rates[1])/median(rates[0]), 60, nil)
		}
	}
	return nil
}

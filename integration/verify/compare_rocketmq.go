//go:build verify

package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
)

//go:embed RocketMQBench.java
var rocketMQBench []byte

// rocketMQWorkloads are the message sizes of the comparison with RocketMQ.
var rocketMQWorkloads = []workload{{name: "100 B", size: 100}, {name: "1 KiB", size: 1024}}

// rocketMQRates holds the results of one product, by message size.
type rocketMQRates map[int]pass

// rocketMQ measures Balsa and RocketMQ one after the other, with RocketMQ's Java client. That client and RocketMQ's
// server must not see the network, so this process only installs them, and runs the section again in a namespace.
func rocketMQ(r *Run) error {
	if harness.Isolated() {
		return r.compareRocketMQ()
	}
	if _, err := peers.InstallRocketMQ(r.ctx); err != nil {
		return err
	}
	if _, err := peers.InstallRocketMQClient(r.ctx, peers.RocketMQVersion); err != nil {
		return err
	}
	bin, err := harness.Build()
	if err != nil {
		return err
	}
	file := filepath.Join(r.dir, "result.json")
	cmd, err := harness.Isolate(r.ctx, "-only", "rocketmq", "-dir", r.dir, "-short="+strconv.FormatBool(r.short), "-result", file)
	if err != nil {
		return fmt.Errorf("%w: %w", peers.ErrUnavailable, err)
	}
	cmd.Env = append(cmd.Env, "BALSA_BIN="+bin)
	if err := cmd.Run(); err != nil {
		return err
	}
	result, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return json.Unmarshal(result, &r.result)
}

func (r *Run) compareRocketMQ() error {
	classPath, err := r.compileRocketMQBench()
	if err != nil {
		return err
	}
	cluster, err := r.start(harness.Options{Nodes: 3, Dir: filepath.Join(r.dir, "balsa"), RocketMQ: true, Set: []string{"default.replication.factor=3"}})
	if err != nil {
		return err
	}
	balsa, err := r.benchRocketMQ("Balsa", classPath, cluster.NameServers())
	cluster.Close()
	if err != nil {
		return err
	}
	for _, peer := range []struct {
		name   string
		sync   bool
		factor float64 // how many times as fast Balsa must be
	}{{"RocketMQ with SYNC_FLUSH", true, 2}, {"RocketMQ with ASYNC_FLUSH", false, 1}} {
		rates, err := r.benchRocketMQPeer(peer.name, classPath, peer.sync)
		if err != nil {
			return err
		}
		for _, w := range rocketMQWorkloads {
			own, other := balsa[w.size], rates[w.size]
			r.atLeast(fmt.Sprintf("Send %s: Balsa relative to %s", w.name, peer.name), "times", own.writeRate/other.writeRate, peer.factor, nil)
			r.atLeast(fmt.Sprintf("Consume %s: Balsa relative to %s", w.name, peer.name), "times", own.readRate/other.readRate, peer.factor, nil)
		}
	}
	return nil
}

func (r *Run) compileRocketMQBench() (classPath string, err error) {
	jars, err := peers.InstallRocketMQClient(r.ctx, peers.RocketMQVersion)
	if err != nil {
		return "", err
	}
	source := filepath.Join(r.dir, "RocketMQBench.java")
	if err := os.WriteFile(source, rocketMQBench, 0o644); err != nil {
		return "", err
	}
	out, err := exec.CommandContext(r.ctx, "javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", jars, source).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("javac: %w\n%s", err, out)
	}
	return r.dir + string(filepath.ListSeparator) + jars, nil
}

func (r *Run) benchRocketMQPeer(name, classPath string, sync bool) (rates rocketMQRates, err error) {
	dir, err := os.MkdirTemp(r.dir, "rocketmq-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	progress("   starting %s", name)
	cluster, err := peers.StartRocketMQ(r.ctx, dir, peers.RocketMQOptions{
		SyncFlush: sync,
		// By default, a busy broker refuses sends that have waited for 200 ms. Here they wait, as they do in Balsa.
		Settings: []string{"brokerFastFailureEnable=false", "osPageCacheBusyTimeOutMills=30000"},
	})
	if err != nil {
		return nil, err
	}
	defer cluster.Close()
	r.result.Version = cluster.Version
	return r.benchRocketMQ(name, classPath, cluster.NameServer)
}

// benchRocketMQ runs RocketMQBench.java in a new JVM, and records its figures.
func (r *Run) benchRocketMQ(product, classPath, nameServers string) (rocketMQRates, error) {
	warmUpMillis, passMillis := r.rounds(8000, 200), r.rounds(3000, 300)
	cmd := exec.CommandContext(r.ctx, "java", "-Xmx1g", "-XX:+UseParallelGC", "-Duser.home="+r.dir, "-cp", classPath,
		"RocketMQBench", nameServers, strconv.Itoa(warmUpMillis), strconv.Itoa(passMillis))
	for _, w := range rocketMQWorkloads {
		cmd.Args = append(cmd.Args, strconv.Itoa(w.size))
	}
	out, err := cmd.CombinedOutput()
	rates := rocketMQRates{}
	for line := range strings.Lines(string(out)) {
		var size int
		var p pass
		if n, _ := fmt.Sscanf(line, "rates %d %f %f", &size, &p.writeRate, &p.readRate); n == 3 {
			rates[size] = p
		}
	}
	if err == nil && len(rates) < len(rocketMQWorkloads) {
		err = errors.New("a result is missing")
	}
	if err != nil {
		return nil, fmt.Errorf("measure %s: %w\n%s", product, err, out)
	}
	for _, w := range rocketMQWorkloads {
		r.info(fmt.Sprintf("Send %s: %s", w.name, product), "messages/s", rates[w.size].writeRate, nil)
		r.info(fmt.Sprintf("Consume %s: %s", w.name, product), "messages/s", rates[w.size].readRate, nil)
	}
	return rates, nil
}

// runForParent runs the one selected section in a process from harness.Isolate, and saves its figures in o.resultFile.
// The parent process judges them.
func runForParent(ctx context.Context, s section, o options) error {
	r := &Run{ctx: ctx, dir: o.dir, options: o}
	if err := s.measure(r); err != nil {
		return err
	}
	result, err := json.Marshal(r.result)
	if err != nil {
		return err
	}
	return os.WriteFile(o.resultFile, result, 0o644)
}

//go:build benchmarks

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/integration/emulate"
	"github.com/balsa-broker/balsa/integration/harness"
)

// probeTimeout limits one measurement, including its preparation.
const probeTimeout = 45 * time.Second

// testbed is a long-lived cluster whose disks and network change between measurements. It runs one probe at a time.
type testbed struct {
	*Run
	brokers  *harness.Cluster
	emulator *emulate.Emulator
	admin    *kadm.Client
	length   time.Duration // of the timed part of a measurement

	names int        // the number of names that newName has returned
	topic sweptTopic // the only topic, which remains after a probe so that the next one can read the same backlog
}

// onTestbed runs a section in a network namespace, and passes it a new cluster.
func (r *Run) onTestbed(section string, measure func(*testbed) error) error {
	if !harness.Isolated() {
		return r.repeatInNamespace(section)
	}
	emulator, release, err := r.idleEmulator()
	if err != nil {
		return err
	}
	defer release()

	// The leaders must stay where a probe has found them.
	brokers, err := r.start(harness.Options{
		Nodes: replicaCount, Dir: filepath.Join(r.dir, "cluster"), RocketMQ: true, Launcher: emulator.Launch,
		Set: []string{"auto.leader.rebalance.enable=false"},
	})
	if err != nil {
		return err
	}
	defer brokers.Close()
	client, err := brokers.Client()
	if err != nil {
		return err
	}
	defer client.Close()

	return measure(&testbed{
		Run: r, brokers: brokers, emulator: emulator, admin: kadm.NewClient(client),
		length: time.Duration(r.rounds(1500, 400)) * time.Millisecond,
	})
}

// idleEmulator returns an emulator that adds no delay. A namespace can have only one, so a section under the cloud
// profile borrows that profile's emulator until it calls release.
func (r *Run) idleEmulator() (e *emulate.Emulator, release func(), err error) {
	if r.cloud != nil {
		r.cloud.Set(emulate.Profile{})
		return r.cloud, func() { r.cloud.Set(emulate.Cloud()) }, nil
	}
	e, err = emulate.New(emulate.Profile{})
	return e, func() { _ = e.Close() }, err
}

// repeatInNamespace runs a section in a child process with the same flags, and adopts its figures.
func (r *Run) repeatInNamespace(section string) error {
	return r.runIsolated(section, os.Args[1:], emulate.ErrUnavailable)
}

// measure runs one probe. The probe prepares its data without any delays, and then calls probe.impose.
func (b *testbed) measure(ctx context.Context, s setting, load func(*probe) (float64, error)) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	p := &probe{testbed: b, setting: s, ctx: ctx}
	result, err := load(p)
	if err != nil { // The search reports only the failures that repeat.
		progress("      a measurement has failed: %v", err)
	}

	b.emulator.Set(emulate.Profile{})
	for _, cleanUp := range p.cleanUps {
		cleanUp()
	}
	return result, err
}

// newName returns a name for a topic, queue, group or transaction that no earlier probe has used.
func (b *testbed) newName() string {
	b.names++
	return fmt.Sprint("sweep-", b.names)
}

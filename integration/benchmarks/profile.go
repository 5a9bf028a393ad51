//go:build benchmarks

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/emulate"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
)

// The values of -profile. It applies to the comparisons of the main page; the other sections use plain loopback.
const (
	cloudProfile    = "cloud"
	loopbackProfile = "loopback"
)

// emulatedLeader is the broker that leads a single queue or partition under the cloud profile. The disks differ, so all
// products must use the same broker. This one has the disk of medium speed.
const emulatedLeader = 2

const cloudUnavailable = "the cloud profile is not available, but -profile loopback is: %w"

func isPublished(s section) bool { return s.published }

// emulated reports whether the section's comparisons run under the cloud profile.
func (r *Run) emulated() bool { return r.launcher != nil }

// runUnderCloudProfile runs the published sections in a child process with its own network namespace, because the
// emulation changes the routes of loopback. It returns the results with their figures, or nil if none could be run.
func runUnderCloudProfile(
	ctx context.Context, o options, selected []section, results *report.Results,
) (*report.Results, error) {
	// Nothing can be downloaded in the namespace. A section reports by itself that its peer is missing.
	for _, s := range selected {
		if err := installPeer(ctx, s); err != nil && !errors.Is(err, peers.ErrUnavailable) {
			return nil, err
		}
	}
	bin, err := harness.Build()
	if err != nil {
		return nil, err
	}

	// The child keeps the results and all data in one directory, so that nothing remains if it is killed.
	dir, err := os.MkdirTemp(o.dir, "balsa-verify-")
	if err != nil {
		return nil, err
	}
	defer removeData(dir)
	if err := results.Store(dir); err != nil {
		return nil, err
	}

	// The last value of a flag applies.
	left := o.within - time.Since(started)
	args := slices.Concat(os.Args[1:], []string{"-emulating", "-dir", dir, "-within", left.String()})
	cmd, err := harness.Isolate(ctx, args...)
	if err != nil {
		return nil, fmt.Errorf(cloudUnavailable, err)
	}
	cmd.Env = append(cmd.Env, "BALSA_BIN="+bin)
	failure := cmd.Run()
	if failure != nil {
		failure = fmt.Errorf("the sections under the cloud profile: %w", failure)
	}

	results, err = report.Load(dir)
	if err != nil || results.Emulation == nil {
		return nil, errors.Join(failure, err)
	}
	return results, failure
}

// installPeer installs the product with which a published section compares Balsa.
func installPeer(ctx context.Context, s section) (err error) {
	switch {
	case s.keepsKafka:
		_, err = peers.InstallKafka(ctx, peers.KafkaVersion)
	case s.Name == "rabbitmq" || s.Name == "declare":
		_, err = peers.InstallRabbitMQ(ctx)
	case s.Name == "rocketmq":
		err = installRocketMQ(ctx)
	}
	return err
}

// emulateCloud is the child process of runUnderCloudProfile.
func emulateCloud(ctx context.Context, o options, selected []section) error {
	results, err := report.Load(o.dir)
	if err != nil {
		return err
	}
	profile := emulate.Cloud()
	emulator, err := emulate.New(profile)
	if err != nil {
		return fmt.Errorf(cloudUnavailable, err)
	}
	defer func() { _ = emulator.Close() }()

	// A repeated section keeps the first run's description of the conditions, as it does that of the machine.
	if results.Emulation == nil {
		if results.Emulation, err = probeEmulation(profile, emulator.Launch, o.dir); err != nil {
			return fmt.Errorf("measure the emulated conditions: %w", err)
		}
		progress("%s", results.Emulation.Evidence())
	}

	selected = slices.DeleteFunc(slices.Clone(selected), func(s section) bool { return !s.published })
	failure := runSections(ctx, o, selected, results, emulator)
	return errors.Join(failure, results.Store(o.dir))
}

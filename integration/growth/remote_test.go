package growth

import (
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

// This file sends the creating requests that need an object store or a second cluster.

func (c *client) api() api.Client { return operations.Client{Kafka: c.kafka}.API() }

// checkRefusedWhileShort checks that a request is refused while a broker's memory is short, and passes afterwards.
func checkRefusedWhileShort(t *testing.T, b *servertest.Broker, request func() error) {
	t.Helper()
	measure(b, 50)
	testkit.Until(t, "the memory is short", func() bool { return b.Services().Node.CheckRoom() != nil })
	if err := request(); !(creator{}).namesTheCause(err) {
		t.Fatalf("the request returned %v, want a refusal for lack of memory", err)
	}

	measure(b, 10)
	testkit.Until(t, "the memory is free", func() bool { return b.Services().Node.CheckRoom() == nil })
	if err := request(); err != nil {
		t.Fatalf("after memory was freed, the request returned %v, want success", err)
	}
}

func TestShortMemoryRefusesARestore(t *testing.T) {
	t.Parallel()
	b := servertest.Start(t, map[string]string{
		"balsa.remote.url": "file://" + filepath.ToSlash(t.TempDir()), "balsa.backup.interval.ms": "-1",
	})
	c := connect(t, b)
	testkit.Must(t, c.createTopic(baseTopic, 1))
	_, err := c.api().CreateBackup(c.ctx)
	testkit.Must(t, err)
	testkit.Until(t, "the backup is complete", func() bool {
		status, err := c.api().BackupStatus(c.ctx)
		return err == nil && status.LastComplete != nil
	})

	checkRefusedWhileShort(t, b, func() error {
		_, err := c.api().Restore(c.ctx, api.RestoreRequest{Topic: baseTopic, As: spareTopic})
		return err
	})
}

func TestShortMemoryRefusesAMirrorAndItsReversal(t *testing.T) {
	t.Parallel()
	source, standby := servertest.Start(t, nil), servertest.Start(t, nil)
	testkit.Must(t, connect(t, source).createTopic(baseTopic, 1))
	c := connect(t, standby)

	checkRefusedWhileShort(t, standby, func() error {
		settings := map[string]string{config.MirrorBootstrap: source.KafkaAddress()}
		_, err := c.api().CreateMirror(c.ctx, api.NewMirror{Name: "primary", Settings: settings})
		return err
	})

	// A reversal creates a mirror in the source.
	reverse := func(change api.MirrorChange) error {
		_, err := c.api().ChangeMirror(c.ctx, "primary", api.MirrorReverse, change)
		return err
	}
	testkit.Until(t, "the mirror can be reversed", func() bool {
		return reverse(api.MirrorChange{DryRun: true}) == nil
	})
	checkRefusedWhileShort(t, source, func() error { return reverse(api.MirrorChange{}) })
}

func TestShortMemoryRefusesAMove(t *testing.T) {
	t.Parallel()
	source := servertest.Start(t, map[string]string{"balsa.http.listen": loopback.Any(t)})
	here := servertest.Start(t, nil)
	c := connect(t, here)
	checkRefusedWhileShort(t, here, func() error {
		move := api.NewMove{
			From: "amqp://guest:guest@" + source.KafkaAddress(), Management: "http://" + source.HTTPAddress(),
		}
		_, err := c.api().CreateMove(c.ctx, "old", move)
		return err
	})
}

package topology_test

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

func TestQueueDeletionSparesPlainTopics(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		spec := admin.TopicSpec{Name: "ledger", Partitions: 1, ReplicationFactor: 1}
		_, errs := s.Node.Admin.CreateTopics(t.Context(), []admin.TopicSpec{spec}, false)
		Succeeds(t, errs...)

		for _, conditional := range []bool{true, false} {
			_, err := s.DeleteQueue(t.Context(), "/", "ledger", "", conditional, conditional)
			WantRefusal(t, err, refusal.Invalid, "balsa topic delete")
		}
		if s.Node.Image().Topic("ledger") == nil {
			t.Error("a refused deletion has removed the topic")
		}
	})
}

func TestConditionsOfAStreamsDeletionAreCheckedOrRefused(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "empty", StreamType)
		DeclareDurable(t, s, "full", StreamType)
		PublishBodies(t, s, "full", "", "kept")
		remove := func(name string, ifUnused, ifEmpty bool) error {
			_, err := s.DeleteQueue(t.Context(), "/", name, "", ifUnused, ifEmpty)
			if exists := s.Node.Image().Queue("/", name) != nil; exists != (err != nil) {
				t.Errorf("deleting %s returned %v, but exists = %v", name, err, exists)
			}
			return err
		}

		WantRefusal(t, remove("full", false, true), refusal.Invalid, "not empty")
		WantRefusal(t, remove("empty", true, false), refusal.Invalid, "if-unused")
		Succeeds(t, remove("empty", false, true), remove("full", false, false))
	})
}

func TestStreamWithADelayedMessageIsNotEmpty(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "later", StreamType)
		delay := fieldtable.Table{message.HeaderDeliverAt: time.Now().Add(time.Hour).UnixMilli()}
		Succeeds(t, SendOne(t, s, "", "later", "kept", wire.Properties{MessageID: "m", Headers: delay}))

		_, err := s.DeleteQueue(t.Context(), "/", "later", "", false, true)
		WantRefusal(t, err, refusal.Invalid, "not empty")

		_, err = s.CancelDelayed(t.Context(), "/", "later", 0, -1, "m")
		Succeeds(t, err)
		_, err = s.DeleteQueue(t.Context(), "/", "later", "", false, true)
		Succeeds(t, err)
	})
}

package gateway_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/gateway/gatewaytest"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// admin returns the administration for a Kafka request.
func (w *world) admin(dryRun bool) *gateway.Admin {
	s := w.open(gateway.Kafka)
	return s.Admin(gateway.Request{Name: "test", DryRun: dryRun, Quota: s.ChangesFor("", true)})
}

func (w *world) createTopic(dryRun bool, name string, configs map[string]string) error {
	spec := admin.TopicSpec{Name: name, Partitions: 1, ReplicationFactor: 1, Configs: configs}
	return w.admin(dryRun).CreateTopics(w.Context(), []*gateway.NewTopic{{TopicSpec: spec}})[0]
}

func TestRuleA9StepsOfAChangeHaveOneOrder(t *testing.T) {
	inWorld(t, func(w *world) {
		invalid := map[string]string{"retention.ms": "soon"}
		wantInvalid := func(what string, err error) {
			if _, ok := errors.AsType[*meta.Error](err); !ok {
				w.Errorf("%s returned %v, want an error of the validation", what, err)
			}
		}
		w.limit(meta.QuotaMutationRate, 0.01)
		w.rights.Only(w)
		w.isolated.Store(true)
		w.want("a change without the lease", w.createTopic(false, "t", invalid), refusal.Isolated)
		w.isolated.Store(false)
		w.want("a change without the permission", w.createTopic(false, "t", invalid), refusal.Denied)

		// Neither a refused change nor a dry run uses the quota, which has room for one topic.
		w.rights.Everything()
		wantInvalid("an invalid change", w.createTopic(false, "t", invalid))
		wantInvalid("the creation of an existing topic", w.createTopic(false, "q", nil))
		w.want("a dry run", w.createTopic(true, "t", nil), 0)
		w.want("the first change", w.createTopic(false, "t", nil), 0)
		w.want("a change over the quota", w.createTopic(false, "u", nil), refusal.Throttled)
		wantInvalid("an invalid change over the quota", w.createTopic(false, "u", invalid))
	})
}

func TestRuleA9DryRunRefusesWhatTheChangeRefuses(t *testing.T) {
	inWorld(t, func(w *world) {
		const endpoint = "5555"
		testkit.Must(w, w.createTopic(false, "owner", map[string]string{config.ZeroMQEndpoints: endpoint}))
		testkit.Must(w, w.createTopic(false, "t", nil))

		for want, c := range map[string]admin.SettingsChange{
			"already belongs to topic owner": {
				Kind: kmsg.ConfigResourceTypeTopic, Name: "t",
				Edits: []admin.SettingEdit{{Name: config.ZeroMQEndpoints, Value: new(endpoint)}},
			},
			"no object store is configured": {
				Kind: kmsg.ConfigResourceTypeTopic, Name: "t",
				Edits: []admin.SettingEdit{{Name: config.RemoteStorageEnable, Value: new("true")}},
			},
			"broker 7 is not registered": {Kind: kmsg.ConfigResourceTypeBroker, Name: "7"},
		} {
			for _, dryRun := range []bool{true, false} {
				err := w.admin(dryRun).ChangeSettings(w.Context(), gateway.SettingsChange{SettingsChange: c})
				if err == nil || !strings.Contains(err.Error(), want) {
					w.Errorf("changing %s (dry run: %t) returned %v, want an error with %q", c.Name, dryRun, err, want)
				}
			}
		}
	})
}

func TestRuleA8DisabledDeletionProtectsStreams(t *testing.T) {
	inWorld(t, func(w *world) {
		settings, err := config.NewBroker(map[string]string{"delete.topic.enable": "false"})
		testkit.Must(w, err)
		w.gateway = gatewaytest.New(gateway.Options{
			Queues: w.engine, Config: func() *config.Broker { return settings },
		})
		queuetest.DeclareDurable(w.T, w.engine, "stream", fieldtable.Table{"x-queue-type": "stream"})

		s := w.open(gateway.AMQP)
		_, err = s.DeleteQueue(w.Context(), "/", "stream", false, false)
		w.want("deleting a stream", err, refusal.Forbidden)
		w.want("deleting its virtual host", s.DeleteVHost(w.Context(), "/"), refusal.Forbidden)
		_, err = s.DeleteQueue(w.Context(), "/", "q", false, false)
		w.want("deleting a queue", err, 0)
	})
}

func TestAdministratorKeepsThePermissionUntilTheRequestEnds(t *testing.T) {
	inWorld(t, func(w *world) {
		w.rights.Only(w, "alter cluster kafka-cluster")
		admin := w.admin(false)
		w.want("the first step", admin.CreateVHost(w.Context(), "a"), 0)
		w.rights.Only(w)
		w.want("the second step", admin.CreateVHost(w.Context(), "b"), 0)
		w.want("another request", w.admin(false).CreateVHost(w.Context(), "c"), refusal.Denied)
	})
}

package config

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestValidateGroup(t *testing.T) {
	for _, c := range []struct {
		set  map[string]string
		want string
	}{
		{nil, ""},
		{map[string]string{"consumer.session.timeout.ms": "50000", "consumer.heartbeat.interval.ms": "6000"}, ""},
		{map[string]string{"consumer.session.timeout.ms": "44999"}, "greater than or equal to group.consumer.min.session.timeout.ms"},
		{map[string]string{"consumer.session.timeout.ms": "60001"}, "less than or equal to group.consumer.max.session.timeout.ms"},
		{map[string]string{"consumer.heartbeat.interval.ms": "4999"}, "greater than or equal to group.consumer.min.heartbeat.interval.ms"},
		{map[string]string{"consumer.heartbeat.interval.ms": "15001"}, "less than or equal to group.consumer.max.heartbeat.interval.ms"},
		{map[string]string{"consumer.heartbeat.interval.ms": "0"}, "at least 1"},
		{map[string]string{"consumer.heartbeat.interval.ms": "5s"}, "Not a number"},
		{map[string]string{"consumer.heartbeat.ms": "1"}, "Unknown group config name: consumer.heartbeat.ms"},
		{map[string]string{"share.session.timeout.ms": "45000"}, ""},
		{map[string]string{"share.record.lock.duration.ms": "14999"}, "greater than or equal to group.share.min.record.lock.duration.ms"},
		{map[string]string{"share.delivery.count.limit": "11"}, "less than or equal to group.share.max.delivery.count.limit"},
		{map[string]string{"share.partition.max.record.locks": "4001"}, "less than or equal to group.share.max.partition.max.record.locks"},
		{map[string]string{"share.auto.offset.reset": "by_duration:P1Y"}, "by_duration:PnDTnHnMn.nS"},
		{map[string]string{"share.session.timeout.ms": "0"}, "at least 1"},
	} {
		err := ValidateGroup(c.set, Default())
		var e *Error
		if (err == nil) != (c.want == "") || err != nil && (!strings.Contains(err.Error(), c.want) || !errors.As(err, &e)) {
			t.Errorf("%v: %v, want %q", c.set, err, c.want)
		}
	}
	wide, err := NewBroker(map[string]string{"group.consumer.min.session.timeout.ms": "1000"})
	if err != nil {
		t.Fatal(err)
	}
	if err := ValidateGroup(map[string]string{"consumer.session.timeout.ms": "5000"}, wide); err == nil || !strings.Contains(err.Error(), "must be greater than consumer.heartbeat.interval.ms") {
		t.Error(err)
	}
}

func TestResolveGroup(t *testing.T) {
	b, err := NewBroker(map[string]string{"group.consumer.session.timeout.ms": "46000", "group.consumer.heartbeat.interval.ms": "7000"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		b         *Broker
		set       map[string]string
		want      [2]time.Duration // session and heartbeat
		complaint string
	}{
		{Default(), nil, [2]time.Duration{45 * time.Second, 5 * time.Second}, ""},
		{b, nil, [2]time.Duration{46 * time.Second, 7 * time.Second}, ""},
		{b, map[string]string{"consumer.session.timeout.ms": " 50000 "}, [2]time.Duration{50 * time.Second, 7 * time.Second}, ""},
		// The value was set under different bounds.
		{b, map[string]string{"consumer.session.timeout.ms": "70000", "consumer.heartbeat.interval.ms": "1"}, [2]time.Duration{60 * time.Second, 5 * time.Second}, ""},
		{b, map[string]string{"consumer.session.timeout.ms": "soon", "later.ms": "1"}, [2]time.Duration{46 * time.Second, 7 * time.Second}, "later.ms"},
	} {
		got, err := ResolveGroup(c.set, c.b)
		if [2]time.Duration{got.ConsumerSessionTimeout, got.ConsumerHeartbeatInterval} != c.want || (err == nil) != (c.complaint == "") || err != nil && !strings.Contains(err.Error(), c.complaint) {
			t.Errorf("%v: %+v, %v", c.set, got, err)
		}
	}
}

func TestDescribeGroup(t *testing.T) {
	b, _ := NewBroker(map[string]string{"group.consumer.heartbeat.interval.ms": "7000"})
	got := DescribeGroup(map[string]string{"consumer.session.timeout.ms": "50000"}, b)
	if len(got) != len(Settings(ScopeGroup)) {
		t.Fatal(got)
	}
	i := slices.IndexFunc(got, func(e Entry) bool { return e.Name == "consumer.heartbeat.interval.ms" })
	beat, session := got[i], got[i+1]
	if session.Source != SourceGroup || session.Value != "50000" || session.ReadOnly || len(session.Synonyms) != 2 ||
		session.Synonyms[1] != (Synonym{Name: "group.consumer.session.timeout.ms", Value: "45000", Source: SourceDefault}) {
		t.Errorf("%+v", session)
	}
	if beat.Source != SourceStatic || beat.Value != "7000" || beat.Type != Int {
		t.Errorf("%+v", beat)
	}
}

func TestCoordinatorDefaults(t *testing.T) {
	b := Default()
	num, size := b.QuotaWindows()
	if b.GroupInitialRebalanceDelay() != 3*time.Second || b.GroupMinSessionTimeout() != 6*time.Second || b.GroupMaxSessionTimeout() != 30*time.Minute ||
		!b.ConsumerGroups() || !b.ConsumerGroupUpgrade() || !b.ConsumerGroupDowngrade() || b.ConsumerGroupAssignors()[0] != "uniform" ||
		b.OffsetsTopicPartitions() != 50 || b.OffsetsTopicReplicationFactor() != -1 || b.OffsetsRetention() != 7*24*time.Hour ||
		b.TransactionMaxTimeout() != 15*time.Minute || b.TransactionalIDExpiration() != 7*24*time.Hour || b.TransactionTopicPartitions() != 50 ||
		b.TransactionAbortInterval() != 10*time.Second || b.TransactionalIDExpirationInterval() != time.Hour || !b.VerifyTransactions() ||
		num != 11 || size != time.Second {
		t.Error("defaults")
	}
	up, err := NewBroker(map[string]string{"group.consumer.migration.policy": "UPGRADE", "group.coordinator.rebalance.protocols": "classic"})
	if err != nil || !up.ConsumerGroupUpgrade() || up.ConsumerGroupDowngrade() || up.ConsumerGroups() {
		t.Error(err)
	}
}

func TestResetAge(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"PT0S": 0, "PT1.5S": 1500 * time.Millisecond, "P2D": 48 * time.Hour, "P1DT2H3M4S": 26*time.Hour + 184*time.Second, "pt5m": 5 * time.Minute,
		"P": -1, "PT": -1, "P1M": -1, "-PT1S": -1, "PT1S2M": -1, "PT9999999999H": -1, "P99999DT2000000H": -1,
	} {
		if got, ok := resetAge("by_duration:" + text); ok != (want >= 0) || (ok && got != want) {
			t.Errorf("%s: %v, %v; want %v", text, got, ok, want)
		}
	}
}

package config

import (
	"slices"
	"strings"
	"testing"
)

func TestRefusesWhatCannotBeTogether(t *testing.T) {
	for _, c := range []struct {
		static map[string]string
		want   string
	}{
		{map[string]string{"balsa.raft.heartbeat.timeout.ms": "20000"}, "balsa.raft.election.timeout.ms (10000) must be greater"},
		{map[string]string{"listener.security.protocol.map": "OUT:TLS"}, "NAME:PROTOCOL"},
		{map[string]string{"listeners": "SSL://127.0.0.1:1", "listener.security.protocol.map": "SSL:PLAINTEXT"}, ""},
		{map[string]string{"listeners": "OUT://127.0.0.1:1"}, ""},
		{map[string]string{"max.connections.per.ip": "0", "max.connections.per.ip.overrides": "127.0.0.1:5"}, ""},
		{map[string]string{"socket.request.max.bytes": "500000000"}, ""},
		{map[string]string{"queued.max.request.bytes": "5"}, ""},
	} {
		b, err := NewBroker(c.static)
		switch {
		case c.want == "" && (err != nil || len(b.Ignored()) > 0), c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%v: %v, want %q", c.static, err, c.want)
		}
	}
}

// An invalid value that an older version accepted does not stop an upgraded broker. It is reported, and the default
// applies.
func TestIgnoresWhatOlderVersionsTook(t *testing.T) {
	for _, c := range []struct {
		name, value, beside, besideValue, left string
	}{
		{"log.retention.ms", "0", "log.retention.hours", "2", ""},
		{"log.retention.minutes", "0", "log.retention.hours", "2", ""},
		{"log.retention.hours", "0", "num.partitions", "3", "168"},
		{"max.connections.per.ip", "0", "num.partitions", "3", maxInt},
		{"max.connections", "0", "num.partitions", "3", "12000"},
		{"connections.max.idle.ms", "0", "num.partitions", "3", "600000"},
		{"log.cleaner.min.compaction.lag.ms", "9", "log.cleaner.max.compaction.lag.ms", "8", "0"},
	} {
		static, err := Load(nil, nil, []string{c.name + "=" + c.value, c.beside + "=" + c.besideValue})
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		b, err := NewBroker(static)
		if err != nil || len(b.Ignored()) != 1 || b.Ignored()[0].Name != c.name {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		if got, _ := b.Get(c.name); got != c.left {
			t.Errorf("%s is %q, want %q", c.name, got, c.left)
		}
		if got, _ := b.Get(c.beside); got != c.besideValue {
			t.Errorf("%s is %q", c.beside, got)
		}
	}
	// The same applies to settings stored in the metadata.
	b, err := Default().With(map[string]string{"log.retention.ms": "0", "max.connections.per.ip": "0", "log.segment.bytes": "2000000"}, nil)
	if err == nil || !strings.Contains(err.Error(), "log.retention.ms") || !strings.Contains(err.Error(), "max.connections.per.ip") {
		t.Error(err)
	}
	if topic, _ := ResolveTopic(nil, b); topic.RetentionTime <= 0 || topic.SegmentBytes != 2000000 || b.MaxConnectionsFrom("127.0.0.1") == 0 {
		t.Errorf("%+v", topic)
	}
}

func TestValidateTogether(t *testing.T) {
	b, err := NewBroker(map[string]string{"log.cleaner.max.compaction.lag.ms": "100"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		cluster, own map[string]string
		changed      []string
		ok           bool
	}{
		{map[string]string{"log.cleaner.min.compaction.lag.ms": "101"}, nil, []string{"log.cleaner.min.compaction.lag.ms"}, false},
		{map[string]string{"log.cleaner.min.compaction.lag.ms": "100"}, nil, []string{"log.cleaner.min.compaction.lag.ms"}, true},
		{map[string]string{"log.cleaner.min.compaction.lag.ms": "101", "log.segment.bytes": "2000000"}, nil, []string{"log.segment.bytes"}, true},
		{nil, map[string]string{"max.connections.per.ip": "0"}, []string{"max.connections.per.ip"}, false},
		{map[string]string{"max.connections.per.ip": "0"}, nil, []string{"max.connections.per.ip.overrides"}, false}, // they are removed
		{map[string]string{"max.connections.per.ip": "0", "max.connections.per.ip.overrides": "::1:3"}, nil, []string{"max.connections.per.ip"}, true},
		{map[string]string{"message.max.bytes": "200000000"}, nil, []string{"message.max.bytes"}, true},
	} {
		err := b.ValidateTogether(c.cluster, c.own, func(name string) bool { return slices.Contains(c.changed, name) })
		if (err == nil) != c.ok {
			t.Errorf("%v %v: %v", c.cluster, c.own, err)
		}
	}
	overridden := map[string]string{"min.compaction.lag.ms": "101"}
	if err := ValidateTopic(overridden, b); err == nil {
		t.Error("a topic's shortest lag is above the broker's longest")
	}
	if topic, _ := ResolveTopic(overridden, b); topic.MinCompactionLag != topic.MaxCompactionLag {
		t.Errorf("%+v", topic)
	}
}

func TestMaxConnectionsFrom(t *testing.T) {
	b, err := Default().With(map[string]string{"max.connections.per.ip": "7", "max.connections.per.ip.overrides": "127.0.0.1:3, [::1]:4,::2:5"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for ip, want := range map[string]int{"127.0.0.1": 3, "::1": 4, "::2": 5, "10.0.0.1": 7} {
		if got := b.MaxConnectionsFrom(ip); got != want {
			t.Errorf("%s: %d", ip, got)
		}
	}
}

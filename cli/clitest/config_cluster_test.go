package clitest

import (
	"encoding/json"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/cluster"
)

// Settings of a running cluster are changed, previewed, listed with where they come from, and undone.
func TestClusterSettings(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, map[string]string{"num.partitions": "2"})}
	c.must("topic create orders -p 1")
	if out := c.must("config list -o json"); out != "[]\n" {
		t.Errorf("nothing was set: %s", out)
	}
	c.must("config set log.retention.ms=86400000", "all brokers log.retention.ms - 86400000 changed")
	c.must("config set log.retention.ms=3600000 --broker 1", "broker 1 log.retention.ms - 3600000 changed")
	c.must("config set retention.ms=7200000 --topic orders --dry-run", "topic orders retention.ms - 7200000 would be changed")
	c.must("config describe retention.ms --topic orders", "topic orders retention.ms 3600000 broker 86400000")
	c.must("config set retention.ms=2h --topic orders", "topic orders retention.ms - 7200000 changed")
	c.must("config set consumer.session.timeout.ms=50000 -g billing", "group billing consumer.session.timeout.ms - 50000 changed")
	var all []cluster.ClusterSetting
	if err := json.Unmarshal([]byte(c.must("config list -o json")), &all); err != nil || len(all) != 4 {
		t.Fatalf("%+v %v", all, err)
	}
	if s := all[2]; s.Of != "topic" || s.Name != "orders" || *s.Value != "7200000" || s.Source != "DYNAMIC_TOPIC_CONFIG" || *s.Otherwise != "3600000" {
		t.Errorf("%+v", s)
	}
	c.must("config list --broker 1", "num.partitions 2 broker's file 1")
	c.must("config describe --broker 1 --doc", "num.io.threads")

	c.must("config unset retention.ms -t orders", "topic orders retention.ms 7200000 - changed")
	c.must("config unset log.retention.ms --broker 1")
	c.must("config unset log.retention.ms")
	c.must("config unset consumer.session.timeout.ms --group billing")
	if out := c.must("config list -o json"); out != "[]\n" {
		t.Errorf("all was undone: %s", out)
	}

	c.fails("config set retention.ms", base.ExitUsage, "SETTING=VALUE")
	c.fails("config set log.retention.ms=2h", base.ExitFailed, "Not a number")
	c.fails("config set nothing=1 --topic orders", base.ExitFailed, "Unknown topic config name: nothing")
	c.fails("config set retention.ms=1 --topic nowhere", base.ExitNotFound, "topic nowhere")
	c.fails("config unset retension.ms --topic orders", base.ExitUsage, "did you mean retention.ms?")
	c.fails("config describe retension.ms --topic orders", base.ExitNotFound, "did you mean retention.ms?")
	c.fails("config describe retention.ms --topic nowhere", base.ExitNotFound, "topic nowhere")
}

func TestQuotaCommands(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("quota set producer_byte_rate=10MB request_percentage=50 --client billing --dry-run", "client billing producer_byte_rate 10000000 would be set")
	if out := c.must("quota list -o json"); out != "[]\n" {
		t.Errorf("nothing was set: %s", out)
	}
	c.must("quota set producer_byte_rate=10MB/s request_percentage=50 --client billing", "request_percentage 50 set")
	c.must("quota set consumer_byte_rate=1e6 --client-defaults")
	c.must("quota set producer_byte_rate=5 --client billing --user ann")
	c.must("quota set connection_creation_rate=20 --ip 127.0.0.1")
	c.must("quota list", "ip 127.0.0.1 connection_creation_rate 20", "each client consumer_byte_rate 1000000", "user ann, client billing producer_byte_rate 5")
	c.must("quota remove producer_byte_rate --client billing", "client billing producer_byte_rate - removed")
	c.must("quota remove --client billing", "client billing request_percentage - removed")
	c.must("quota list --client billing", "user ann, client billing producer_byte_rate 5") // that is another one
	c.fails("quota remove --client billing", base.ExitNotFound, "client billing has no quota")
	c.fails("quota remove --user ann", base.ExitNotFound, "user ann has no quota")
	c.fails("quota set producer_byte_rate=1", base.ExitUsage, "specify --user")
	c.fails("quota set producer_byte_rate=fast --user ann", base.ExitUsage, "producer_byte_rate")
	c.fails("quota set request_percentage=1MB --user ann", base.ExitUsage, "not a number")
	c.fails("quota set producer_byte_rat=1 --user ann", base.ExitFailed, "producer_byte_rat")
	c.fails("quota set x=1 --user ann --ip 127.0.0.1", base.ExitUsage, "for an address")
}

func TestFeatureCommands(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("feature list", "FEATURE LEVEL NEWEST", "group.version 1 1")
	c.must("feature upgrade", "Every feature has its newest level.")
	c.fails("feature upgrade nothing", base.ExitNotFound, "there is no feature nothing")
	c.fails("feature upgrade group.version=9 --dry-run", base.ExitFailed, "group.version")
}

// OTHERWISE uses the unit of the setting, even if the fallback setting has another unit.
func TestOtherwiseHasTheUnitOfTheSetting(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 1 -c retention.ms=7200000")
	c.must("config describe retention.ms --topic orders", "topic orders retention.ms 7200000 topic 604800000")
	c.must("config describe segment.ms --topic orders", "topic orders segment.ms 1800000 default -")
	c.must("topic create plain -p 1")
	c.must("config describe segment.ms --topic plain", "topic plain segment.ms 604800000 default -")
}

package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol"
)

const (
	topicRes  = kmsg.ConfigResourceTypeTopic
	brokerRes = kmsg.ConfigResourceTypeBroker
)

func describeOne(t *testing.T, s *Server, kind kmsg.ConfigResourceType, name string, version int16, names ...string) kmsg.DescribeConfigsResponseResource {
	t.Helper()
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.IncludeSynonyms, req.IncludeDocumentation = true, true
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name, ConfigNames: names}}
	return call[*kmsg.DescribeConfigsResponse](t, s, req, version).Resources[0]
}

// incremental runs IncrementalAlterConfigs with operations written as "+name=value" (append), "-name=value" (subtract),
// "!name" (delete) or "name=value" (set).
func incremental(t *testing.T, s *Server, validate bool, kind kmsg.ConfigResourceType, name string, ops ...string) kmsg.IncrementalAlterConfigsResponseResource {
	t.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = validate
	res := kmsg.NewIncrementalAlterConfigsRequestResource()
	res.ResourceType, res.ResourceName = kind, name
	for _, op := range ops {
		c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		switch op[0] {
		case '!':
			c.Op = kmsg.IncrementalAlterConfigOpDelete
		case '+':
			c.Op = kmsg.IncrementalAlterConfigOpAppend
		case '-':
			c.Op = kmsg.IncrementalAlterConfigOpSubtract
		case '?':
			c.Op = 9
		}
		k, v, ok := strings.Cut(strings.TrimLeft(op, "!+-?"), "=")
		if c.Name = k; ok {
			c.Value = &v
		}
		res.Configs = append(res.Configs, c)
	}
	req.Resources = append(req.Resources, res)
	return call[*kmsg.IncrementalAlterConfigsResponse](t, s, req, 1).Resources[0]
}

// A resource that a request names many times is described once, and uses memory once.
func TestDescribeConfigsOfRepeats(t *testing.T) {
	s := adminServer(t, newMetaNode(1), nil)
	req := kmsg.NewPtrDescribeConfigsRequest()
	for range 1000 {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: brokerRes, ResourceName: "1"})
	}
	req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: topicRes, ResourceName: "1"})
	got := call[*kmsg.DescribeConfigsResponse](t, s, req, 4).Resources
	if len(got) != 2 || got[0].ResourceType != brokerRes || len(got[0].Configs) == 0 || got[1].ResourceType != topicRes {
		t.Fatalf("%d answers", len(got))
	}
}

func TestDescribeConfigs(t *testing.T) {
	n := newMetaNode(1, 2)
	s := adminServer(t, n, map[string]string{"log.retention.hours": "1"})
	create(t, s, newTopic("t", 1, 1, "segment.bytes", "2097152"))
	const ofQueues = 2 // balsa.queue and balsa.stream: a plain topic has neither
	for version := int16(1); version <= 4; version++ {
		got := describeOne(t, s, topicRes, "t", version)
		if got.ErrorCode != 0 || len(got.Configs) != len(config.Settings(config.ScopeTopic))-ofQueues {
			t.Fatalf("version %d: %+v", version, got)
		}
		for _, c := range got.Configs {
			switch c.Name {
			case "segment.bytes":
				if text(c.Value) != "2097152" || c.Source != 1 || len(c.ConfigSynonyms) != 2 || c.ReadOnly {
					t.Errorf("version %d: %+v", version, c)
				}
			case "retention.ms":
				if text(c.Value) != "3600000" || c.Source != 4 || c.ConfigSynonyms[0].Name != "log.retention.hours" {
					t.Errorf("version %d: %+v", version, c)
				}
			case "unclean.leader.election.enable":
				if !c.ReadOnly || c.Source != 5 {
					t.Errorf("version %d: %+v", version, c)
				}
			}
			if version >= 3 && (c.ConfigType == 0 || text(c.Documentation) == "") {
				t.Errorf("%+v", c)
			}
		}
	}
	if got := describeOne(t, s, topicRes, "t", 4, "segment.bytes", "no.such"); len(got.Configs) != 1 {
		t.Errorf("%+v", got.Configs)
	}
	plain := kmsg.NewPtrDescribeConfigsRequest()
	plain.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: topicRes, ResourceName: "t", ConfigNames: []string{"segment.bytes"}}}
	if c := call[*kmsg.DescribeConfigsResponse](t, s, plain, 4).Resources[0].Configs[0]; len(c.ConfigSynonyms) != 0 || c.Documentation != nil {
		t.Errorf("unasked: %+v", c)
	}
	for _, c := range []struct {
		kind kmsg.ConfigResourceType
		name string
		code int16
	}{
		{topicRes, "none", protocol.UnknownTopicOrPartition},
		{topicRes, "a b", protocol.InvalidTopicException},
		{brokerRes, "1", 0},
		{brokerRes, "", 0},
		{brokerRes, "2", protocol.InvalidRequest},
		{brokerRes, "one", protocol.InvalidRequest},
		{kmsg.ConfigResourceTypeBrokerLogger, "1", 0},
		{kmsg.ConfigResourceTypeGroupConfig, "g", 0},
		{kmsg.ConfigResourceTypeClientMetrics, "m", 0},
		{77, "x", protocol.InvalidRequest},
	} {
		if got := describeOne(t, s, c.kind, c.name, 4); got.ErrorCode != c.code {
			t.Errorf("%v %q: %s %s", c.kind, c.name, protocol.ErrorName(got.ErrorCode), text(got.ErrorMessage))
		}
	}
}

func TestIncrementalAlterConfigs(t *testing.T) {
	n := newMetaNode(1, 2)
	n.img.Features.Levels = map[string]int16{meta.FeatureBalsa: meta.BalsaLevel}
	s := adminServer(t, n, nil)
	create(t, s, newTopic("t", 1, 1, "retention.ms", "5"))
	for _, c := range []struct {
		kind kmsg.ConfigResourceType
		name string
		ops  []string
		code int16
		msg  string
	}{
		{topicRes, "t", []string{"segment.bytes=2000000", "!retention.ms"}, 0, ""},
		{topicRes, "t", []string{"+cleanup.policy=compact"}, 0, ""},
		{topicRes, "t", []string{"-cleanup.policy=delete"}, 0, ""},
		{topicRes, "t", []string{"-cleanup.policy=compact"}, 0, ""}, // kept for ever
		{topicRes, "t", []string{"cleanup.policy=compact"}, 0, ""},
		{topicRes, "t", []string{"min.compaction.lag.ms=11", "max.compaction.lag.ms=10"}, protocol.InvalidConfig, "conflict"},
		{topicRes, "t", []string{"+segment.bytes=1"}, protocol.InvalidConfig, "not LIST"},
		{topicRes, "t", []string{"segment.bytes=1"}, protocol.InvalidConfig, "at least 524288"},
		{topicRes, "t", []string{"segment.byte=1"}, protocol.InvalidConfig, "did you mean segment.bytes?"},
		{topicRes, "t", []string{"!message.downconversion.enable", "!no.such"}, 0, ""}, // as MirrorMaker does
		{topicRes, "t", []string{"segment.bytes"}, protocol.InvalidRequest, "Null value"},
		{topicRes, "t", []string{"flush.ms=1", "!flush.ms"}, protocol.InvalidRequest, "duplicate"},
		{topicRes, "t", []string{"?flush.ms=1"}, protocol.InvalidRequest, "operation type 9"},
		{topicRes, "none", []string{"flush.ms=1"}, protocol.UnknownTopicOrPartition, ""},
		{brokerRes, "", []string{"log.segment.bytes=3000000"}, 0, ""},
		{brokerRes, "2", []string{"balsa.disk.min.free.bytes=7"}, 0, ""},
		{brokerRes, "2", []string{"log.cleaner.threads=2"}, 0, ""}, // on that broker only
		{brokerRes, "", []string{"log.segment.bytes=3"}, protocol.InvalidRequest, "at least 524288"},
		{brokerRes, "1", []string{"max.connections.per.ip=0"}, protocol.InvalidRequest, "lock every client out"},
		{brokerRes, "", []string{"log.cleaner.min.compaction.lag.ms=3", "log.cleaner.max.compaction.lag.ms=2"}, protocol.InvalidRequest, "must be greater"},
		{brokerRes, "2", []string{"sasl.kerberos.min.time.before.relogin=58000"}, 0, ""},
		{brokerRes, "2", []string{"listener.name.x.ssl.keystore.password=secret"}, 0, ""},
		{brokerRes, "", []string{"num.partitions=3"}, protocol.InvalidRequest, "dynamically"},
		{brokerRes, "", []string{"no.such=3"}, protocol.InvalidConfig, "Unknown broker config"},
		{brokerRes, "9", []string{"balsa.disk.min.free.bytes=7"}, protocol.BrokerIDNotRegistered, "9"},
		{brokerRes, "x", []string{"balsa.disk.min.free.bytes=7"}, protocol.InvalidRequest, "integer"},
		{kmsg.ConfigResourceTypeGroupConfig, "g", []string{"x=1"}, protocol.InvalidConfig, "Unknown group config"},
		{kmsg.ConfigResourceTypeClientMetrics, "m", []string{"x=1"}, protocol.InvalidRequest, "Unknown client metrics config"},
		{kmsg.ConfigResourceTypeClientMetrics, "m", []string{"interval.ms=99"}, protocol.InvalidRequest, "at least 100"},
		{kmsg.ConfigResourceTypeClientMetrics, "m", []string{"match=client=x"}, protocol.InvalidConfig, "client_id"},
		{kmsg.ConfigResourceTypeClientMetrics, "", []string{"interval.ms=100"}, protocol.InvalidRequest, "empty"},
		{kmsg.ConfigResourceTypeGroupConfig, meta.ClientMetricsKey("m"), []string{"consumer.session.timeout.ms=45000"}, protocol.InvalidGroupID, "reserved"},
		{kmsg.ConfigResourceTypeBrokerLogger, "1", []string{"x=INFO"}, protocol.InvalidConfig, "does not exist"},
	} {
		before := n.img
		if got := incremental(t, s, true, c.kind, c.name, c.ops...); got.ErrorCode != c.code || n.img != before {
			t.Errorf("validate %q %v: %s", c.name, c.ops, protocol.ErrorName(got.ErrorCode))
		}
		got := incremental(t, s, false, c.kind, c.name, c.ops...)
		if got.ErrorCode != c.code || !strings.Contains(text(got.ErrorMessage), c.msg) {
			t.Errorf("%q %v: %s %q", c.name, c.ops, protocol.ErrorName(got.ErrorCode), text(got.ErrorMessage))
		}
	}
	if got := n.img.Topic("t").Configs; len(got) != 2 || got["segment.bytes"] != "2000000" || got["cleanup.policy"] != "compact" {
		t.Error(got)
	}
	if c := describeOne(t, s, brokerRes, "1", 4, "log.segment.bytes").Configs[0]; text(c.Value) != "3000000" || c.Source != 3 {
		t.Errorf("%+v", c)
	}
	if c := describeOne(t, s, brokerRes, "1", 4, "log.retention.ms").Configs[0]; c.Value != nil || c.IsSensitive {
		t.Errorf("%+v", c)
	}
	if got := describeOne(t, s, brokerRes, "", 4).Configs; len(got) != 1 || got[0].Name != "log.segment.bytes" {
		t.Errorf("%+v", got)
	}
	if two := n.img.BrokerConfig[2]; two["balsa.disk.min.free.bytes"] != "7" || two["log.cleaner.threads"] != "2" ||
		two["listener.name.x.ssl.keystore.password"] != "[hidden]" {
		t.Errorf("broker 2 has the settings %v, want the changed values and a placeholder for the password", two)
	}
}

// MirrorMaker sends the configurations of all topics in one request, more than a kilobyte for each.
func TestAlterConfigsOfManyTopics(t *testing.T) {
	_, _, addr := startSolo(t, nil)
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	for i := range 1000 {
		res := kmsg.NewIncrementalAlterConfigsRequestResource()
		res.ResourceType, res.ResourceName = topicRes, fmt.Sprint("topic-", i)
		for _, s := range config.Settings(config.ScopeTopic) {
			c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
			c.Name, c.Value, c.Op = s.Name, &s.Default, kmsg.IncrementalAlterConfigOpDelete
			res.Configs = append(res.Configs, c)
		}
		req.Resources = append(req.Resources, res)
	}
	got := dialRaw(t, addr).ask(req, 1).(*kmsg.IncrementalAlterConfigsResponse)
	if len(got.Resources) != 1000 || got.Resources[999].ErrorCode != protocol.UnknownTopicOrPartition {
		t.Errorf("%d answers", len(got.Resources))
	}
}

func TestAlterConfigsReplacesAll(t *testing.T) {
	n := newMetaNode(1)
	s := adminServer(t, n, nil)
	create(t, s, newTopic("t", 1, 1, "retention.ms", "5", "flush.ms", "9"))
	alter := func(validate bool, kv ...string) kmsg.AlterConfigsResponseResource {
		req := kmsg.NewPtrAlterConfigsRequest()
		req.ValidateOnly = validate
		res := kmsg.AlterConfigsRequestResource{ResourceType: topicRes, ResourceName: "t"}
		for i := 0; i+1 < len(kv); i += 2 {
			res.Configs = append(res.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: kv[i], Value: &kv[i+1]})
		}
		req.Resources = []kmsg.AlterConfigsRequestResource{res}
		if len(kv)%2 == 1 {
			req.Resources = append(req.Resources, res)
		}
		return call[*kmsg.AlterConfigsResponse](t, s, req, 2).Resources[0]
	}
	if got := alter(true, "segment.ms", "1000"); got.ErrorCode != 0 || len(n.img.Topic("t").Configs) != 2 {
		t.Errorf("%+v", got)
	}
	if got := alter(false, "segment.ms", "0"); got.ErrorCode != protocol.InvalidConfig {
		t.Errorf("%+v", got)
	}
	if got := alter(false, "twice"); got.ErrorCode != protocol.InvalidRequest {
		t.Errorf("%+v", got)
	}
	if got := alter(false, "segment.ms", "1000", "segment.ms", "2000"); got.ErrorCode != protocol.InvalidRequest || !strings.Contains(text(got.ErrorMessage), "duplicate") {
		t.Errorf("%+v", got)
	}
	if got := alter(false, "segment.ms", "1000"); got.ErrorCode != 0 {
		t.Errorf("%+v", got)
	}
	if got := n.img.Topic("t").Configs; len(got) != 1 || got["segment.ms"] != "1000" {
		t.Error(got)
	}
}

func TestListConfigResources(t *testing.T) {
	n := newMetaNode(1, 2).featured(t)
	s := adminServer(t, n, nil)
	create(t, s, newTopic("t", 1, 1))
	if _, err := n.apply(meta.SetGroupConfigs{Group: "g", Set: map[string]*string{"consumer.session.timeout.ms": new("50000")}}); err != nil {
		t.Fatal(err)
	}
	req := kmsg.NewPtrListConfigResourcesRequest()
	if got := call[*kmsg.ListConfigResourcesResponse](t, s, req, 1).ConfigResources; len(got) != 6 || got[5].Name != "g" || got[5].Type != 32 || got[0].Name != "t" {
		t.Errorf("%+v", got)
	}
	req.ResourceTypes = []int8{int8(brokerRes)}
	if got := call[*kmsg.ListConfigResourcesResponse](t, s, req, 1).ConfigResources; len(got) != 2 {
		t.Errorf("%+v", got)
	}
	req.ResourceTypes = []int8{int8(kmsg.ConfigResourceTypeGroupConfig), int8(kmsg.ConfigResourceTypeClientMetrics)}
	if got := call[*kmsg.ListConfigResourcesResponse](t, s, req, 1).ConfigResources; len(got) != 1 {
		t.Errorf("%+v", got)
	}
	req.ResourceTypes = []int8{1}
	if got := call[*kmsg.ListConfigResourcesResponse](t, s, req, 1); got.ErrorCode != protocol.UnsupportedVersion || len(got.ConfigResources) != 0 {
		t.Errorf("%+v", got)
	}
	if got := call[*kmsg.ListConfigResourcesResponse](t, s, req, 0).ConfigResources; len(got) != 0 {
		t.Errorf("%+v", got)
	}
}

// The requests of kafka-client-metrics.sh.
func TestClientMetrics(t *testing.T) {
	n := newMetaNode(1).featured(t)
	s := adminServer(t, n, nil)
	const kind = kmsg.ConfigResourceTypeClientMetrics
	if got := incremental(t, s, false, kind, "m", "metrics=org.apache.kafka.", "match=client_id=a.*", "interval.ms=1000"); got.ErrorCode != 0 {
		t.Fatal(text(got.ErrorMessage))
	}
	for _, c := range describeOne(t, s, kind, "m", 4).Configs {
		want := map[string]string{"metrics": "org.apache.kafka.", "match": "client_id=a.*", "interval.ms": "1000"}[c.Name]
		if text(c.Value) != want || c.Source != kmsg.ConfigSourceClientMetricsConfig {
			t.Errorf("%+v", c)
		}
	}
	if got := describeOne(t, s, kind, "other", 4).Configs; len(got) != 3 || text(got[0].Value) != "300000" || got[0].Source != kmsg.ConfigSourceDefaultConfig {
		t.Errorf("%+v", got)
	}
	for version := range int16(2) {
		got := call[*kmsg.ListConfigResourcesResponse](t, s, kmsg.NewPtrListConfigResourcesRequest(), version).ConfigResources
		if len(got) == 0 || got[len(got)-1].Name != "m" {
			t.Errorf("version %d: %+v", version, got)
		}
	}
	if got := incremental(t, s, false, kind, "m", "!metrics", "!match", "!interval.ms"); got.ErrorCode != 0 ||
		n.img.GroupConfig(meta.ClientMetricsKey("m")) != nil {
		t.Errorf("%s %v", text(got.ErrorMessage), n.img.GroupConfig(meta.ClientMetricsKey("m")))
	}
}

// The requests with which kafka-reassign-partitions.sh sets, changes and removes (--verify) a throttle.
func TestReassignToolThrottles(t *testing.T) {
	n := newMetaNode(1, 2)
	s := adminServer(t, n, nil)
	create(t, s, newTopic("t", 2, 1))
	is := func(kind kmsg.ConfigResourceType, resource, name, want string, source kmsg.ConfigSource) {
		t.Helper()
		c := describeOne(t, s, kind, resource, 4, name).Configs[0]
		if text(c.Value) != want || c.Source != source || c.ReadOnly {
			t.Errorf("%s of %s: %s from %v, read-only %v", name, resource, text(c.Value), c.Source, c.ReadOnly)
		}
	}
	must := func(got kmsg.IncrementalAlterConfigsResponseResource) {
		t.Helper()
		if got.ErrorCode != 0 {
			t.Fatalf("%d %s", got.ErrorCode, text(got.ErrorMessage))
		}
	}
	for _, broker := range []string{"1", "2"} {
		must(incremental(t, s, false, brokerRes, broker, "leader.replication.throttled.rate=1000", "follower.replication.throttled.rate=1000",
			"replica.alter.log.dirs.io.max.bytes.per.second=1000"))
	}
	must(incremental(t, s, false, topicRes, "t", "leader.replication.throttled.replicas=0:1,1:1", "follower.replication.throttled.replicas=0:2,1:2"))
	is(topicRes, "t", "leader.replication.throttled.replicas", "0:1,1:1", kmsg.ConfigSourceDynamicTopicConfig)
	is(brokerRes, "1", "leader.replication.throttled.rate", "1000", kmsg.ConfigSourceDynamicBrokerConfig)
	must(incremental(t, s, false, brokerRes, "", "leader.replication.throttled.rate=7"))
	for _, broker := range []string{"1", "2"} {
		must(incremental(t, s, false, brokerRes, broker, "!leader.replication.throttled.rate", "!follower.replication.throttled.rate",
			"!replica.alter.log.dirs.io.max.bytes.per.second"))
	}
	must(incremental(t, s, false, topicRes, "t", "!leader.replication.throttled.replicas", "!follower.replication.throttled.replicas"))
	is(topicRes, "t", "leader.replication.throttled.replicas", "", kmsg.ConfigSourceDefaultConfig)
	is(brokerRes, "1", "leader.replication.throttled.rate", "7", kmsg.ConfigSourceDynamicDefaultBrokerConfig)
	for _, op := range []string{"leader.replication.throttled.replicas=0-1", "follower.replication.throttled.replicas=*,0:1"} {
		if got := incremental(t, s, false, topicRes, "t", op); got.ErrorCode != protocol.InvalidConfig {
			t.Errorf("%s: %d", op, got.ErrorCode)
		}
	}
	if got := incremental(t, s, false, brokerRes, "1", "leader.replication.throttled.rate=-1"); got.ErrorCode != protocol.InvalidRequest {
		t.Errorf("-1: %d", got.ErrorCode)
	}
}

// Kafka has no default for a broker's throttles, and its tools take a described value for one that is set.
func TestUnsetThrottlesAreNotDescribed(t *testing.T) {
	s := adminServer(t, newMetaNode(1), nil)
	for _, name := range []string{
		config.LeaderThrottledRate, config.FollowerThrottledRate, "replica.alter.log.dirs.io.max.bytes.per.second",
	} {
		incremental(t, s, false, brokerRes, "1", name+"=5")
		got := describeOne(t, s, brokerRes, "1", 4, name).Configs
		if len(got) != 1 || text(got[0].Value) != "5" || len(got[0].ConfigSynonyms) != 1 {
			t.Errorf("%s=5 is described as %+v, want that value without a default among its synonyms", name, got)
		}

		incremental(t, s, false, brokerRes, "1", "!"+name)
		if got := describeOne(t, s, brokerRes, "1", 4, name).Configs; len(got) > 0 {
			t.Errorf("after its deletion, %s is described as %s, want no entry", name, text(got[0].Value))
		}
	}
}

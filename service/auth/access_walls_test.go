package auth

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
)

var ann = Identity{Principal: "User:ann", Host: "::1"}

// walled returns a guard for a cluster whose virtual hosts, topics and queues have confusable names.
func walled(t testing.TB, rules []string, parameters ...meta.Parameter) *Guard {
	t.Helper()
	settings, err := config.NewBroker(enforcing)
	if err != nil {
		t.Fatal(err)
	}
	img := meta.NewImage()
	img.Features = meta.Features{Epoch: 1, Levels: map[string]int16{meta.FeatureBalsa: meta.ClosedLevel}}
	img.VHosts = map[string]struct{}{"shop": {}, "shop.staging": {}}
	topics := []*meta.Topic{{Name: "ledger"}, {Name: "shop.clicks"}}
	for _, q := range [][3]string{
		{"jobs", "/", "jobs"},
		{"shop.sync", "/", "shop.sync"},
		{"shop.orders", "shop", "orders"},
		{"shop.staging.orders", "shop.staging", "orders"},
		{"d-x-1", "/", "d%x"},
		{"dlq-1", "/", "%DLQ%jobs"},
		{"dlq-2", "/", "%DLQ%group"},
		{"retry", "/", "%RETRY%group"},
		{"delay", "/", "%DELAY%ledger"},
		{"failed", "/", "%FAILED%deleted"},
	} {
		topics = append(topics, &meta.Topic{Name: q[0], Queue: &meta.Queue{VHost: q[1], Name: q[2]}})
	}
	for i, topic := range topics {
		topic.ID = meta.TopicID{byte(i + 1)}
	}
	img = img.WithTopics(topics...)

	var add []meta.ACL
	for _, text := range rules {
		a := rule(t, text)
		if strings.HasPrefix(a.Name, "balsa:") && strings.HasSuffix(a.Name, ":") {
			a.Name += "*"
			a.Prefixed = false
		}
		add = append(add, a)
	}
	for _, c := range []meta.Command{meta.SetACLs{Add: add}, meta.SetParameters{Changes: parameters}} {
		if img, _, err = meta.Apply(img, img.Version+1, c); err != nil {
			t.Fatal(err)
		}
	}
	return New(Options{Config: func() *config.Broker { return settings }, Image: func() *meta.Image { return img }})
}

// checkClaims checks claims about ann, such as "read queue shop orders", or "!read topic ledger" for a refusal.
func checkClaims(t *testing.T, g *Guard, given any, claims string) {
	t.Helper()
	for claim := range strings.SplitSeq(claims, ", ") {
		text, refused := strings.CutPrefix(claim, "!")
		f := strings.Fields(text)
		op, _ := kmsg.ParseACLOperation(f[0])
		var got bool
		switch {
		case f[0] == "enter":
			got = g.MayEnter(ann, f[1])
		case f[0] == "publish":
			got = g.MayPublish(ann, f[1], &message.Message{Exchange: strings.Trim(f[2], `"`), RoutingKey: f[3]})
		case f[0] == "bind":
			_, got = g.Authorize(ann, "bind", WithBindingKey(ToBind(f[1], f[2], f[3], false), f[4])...)
		case f[0] == "retry": // declare a queue that dead-letters to the default exchange
			arguments := map[string]any{"x-dead-letter-exchange": ""}
			_, got = g.Authorize(ann, "declare", ToDeclareQueue(f[1], "new", arguments)...)
		case f[1] == "topic":
			got = g.Permits(ann, OnRecords(op, f[2]))
		case f[1] == "rocketmq":
			got = g.Permits(ann, OnRocketMQTopic(op, meta.DefaultVHost, f[2]))
		case f[1] == "queue":
			got = g.Permits(ann, OnQueue(op, f[2], f[3]))
		default:
			got = g.Permits(ann, OnExchange(op, f[2], f[3]))
		}
		if got == refused {
			t.Errorf("with %+v, this is not true: %s", given, claim)
		}
	}
}

func TestGrantForAllQueuesCoversNoCopiesOfATopic(t *testing.T) {
	for rule, claims := range map[string]string{
		"allow ann all balsa:vhost:/:*": "!create queue / %FAILED%ledger, !read queue / %FAILED%ledger, " +
			"!read queue / %FAILED%deleted, !read topic failed",
		"allow ann all balsa:queue:/:%FAILED%deleted": "read queue / %FAILED%deleted",
	} {
		checkClaims(t, walled(t, []string{rule}), rule, claims)
	}
}

func TestRuleCoversOneKindInOneVHost(t *testing.T) {
	for rules, claims := range map[string]string{
		"allow ann all *": "read topic ledger, read queue / jobs, !read exchange / ledger, !read topic shop.orders, " +
			"!read queue shop orders, !create queue shop new, enter /, !enter shop",
		"allow ann all shop.*": "read topic shop.clicks, read queue shop clicks, read queue / shop.sync, " +
			"!read queue shop orders, !read topic shop.orders, enter shop, !enter shop.staging",
		"allow ann all balsa:vhost:shop:*": "read queue shop orders, read topic shop.orders, write exchange shop x, " +
			"!read queue shop.staging orders, !read topic shop.staging.orders, !read queue / shop.sync, " +
			`!read topic shop.clicks, !read queue shop clicks, !publish shop "" clicks, !create topic shop.new, ` +
			"enter shop, !enter /, !enter shop.staging",
		"allow ann all balsa:exchange:/:ledger": "write exchange / ledger, !read topic ledger, !read queue / ledger",
		"allow ann all balsa:queue:/:*": "read topic jobs, read queue / %DLQ%jobs, !read queue / ledger, " +
			"!read exchange / jobs, !read queue / %DLQ%group, !read topic delay, !create rocketmq new",
		"allow ann all balsa:queue:shop:ord*":             "read queue shop orders, !read queue / orders",
		"allow ann all balsa:vhost:*:*":                   "read queue shop.staging orders, !read topic ledger",
		"allow ann write balsa:exchange:/:amq.default":    `publish / "" jobs, !publish / "" ledger`,
		"allow ann all d-*":                               "!read topic d-x-1",
		"allow ann all d%*":                               "read topic d-x-1",
		"allow ann all balsa:vhost:shop:*;deny ann all *": "read queue shop orders",
		"allow ann all balsa:vhost:shop:*;deny ann read shop.orders": "!read queue shop orders, " +
			"!read queue shop %DLQ%orders",
		"allow ann all balsa:vhost:/:*;deny ann all balsa:vhost:shop:*": "retry /",
		"allow ann all balsa:vhost:/:*;deny ann all balsa:queue:/:x":    "!retry /",
		"allow ann read *;deny ann read ledger": "!read topic dlq-2, !read queue / %RETRY%group, " +
			"read queue / %DLQ%jobs",
		"allow ann read *;allow ann read %DLQ%group;deny ann read ledger": "read topic dlq-2",
	} {
		checkClaims(t, walled(t, strings.Split(rules, ";")), rules, claims)
	}
}

func TestPermissionMeansWhatItDoesInRabbitMQ(t *testing.T) {
	for p, claims := range map[meta.Permission]string{
		{Configure: ".*", Write: ".*", Read: ".*"}: "read queue / shop.sync, read topic jobs, write topic jobs, " +
			"read queue / %DLQ%jobs, create exchange / ledger, retry /, !read topic ledger, !read queue / ledger, " +
			`!delete queue / ledger, !publish / "" ledger, !bind / x ledger k, !read queue / %DLQ%group, ` +
			"!read queue / %DELAY%ledger, !read queue shop orders, !create topic new, !create rocketmq new, " +
			"!alter queue / jobs, enter /, !enter shop",
		{Write: "^amq.*"}:                       `publish / "" jobs, !write topic jobs, !publish / "" ledger`,
		{Write: "^jobs$", Read: "x"}:            `bind / axb jobs k, !publish / "" jobs, !write topic jobs`,
		{Write: "^jobs$", WritesToQueues: true}: `publish / "" jobs, write topic jobs, !publish / "" shop.sync`,
		{Read: "^a|b|c$"}:                       "read queue / ax, !read queue / xa, describe queue / xbx",
		{Configure: `^amq\.gen-.+$`}:            "create queue / amq.gen-, !create queue / q",
		{Read: "^(?!secret)"}:                   "!read queue / jobs, enter /",
	} {
		p.VHost = "/"
		p.User = "ann"
		checkClaims(t, walled(t, nil, p.Parameter()), p, claims)
	}

	full := meta.Permission{VHost: "/", User: "ann", Configure: ".*", Write: ".*", Read: ".*"}
	rules := []string{"allow ann read balsa:queue:shop:orders", "deny ann read jobs"}
	checkClaims(t, walled(t, rules, full.Parameter()), rules, "read queue shop orders, !read queue / jobs")

	var parameters []meta.Parameter
	for _, exchange := range []string{"amq.topic", "amq.direct"} {
		keys := meta.TopicPermission{VHost: "/", User: "ann", Exchange: exchange, Write: `^{username}\.`, Read: "^eu"}
		parameters = append(parameters, full.Parameter(), keys.Parameter())
	}
	checkClaims(t, walled(t, nil, parameters...), parameters, "publish / amq.topic ann.x, !publish / amq.topic bob.x, "+
		"publish / amq.direct bob.x, bind / amq.topic jobs eu.#, !bind / amq.topic jobs us.#")
}

func TestDetourDoesNotLeadToATopic(t *testing.T) {
	full := meta.Permission{VHost: "/", User: "ann", Configure: ".*", Write: ".*", Read: ".*"}
	g := walled(t, []string{"allow ann write shop.clicks"}, full.Parameter())
	img := g.o.Image()
	g.o.Image = func() *meta.Image { return img }
	checkClaims(t, g, "no detour", "publish / amq.fanout ledger")

	arguments := map[string]any{"x-dead-letter-exchange": ""}
	queue := &meta.Queue{VHost: "/", Name: "wait", Arguments: arguments}
	retry := &meta.Topic{ID: meta.TopicID{99}, Name: "wait", Queue: queue}
	bind := meta.Bind{Source: meta.QueueName{VHost: "/", Name: "amq.fanout"}, Binding: meta.Binding{Topic: retry.ID}}
	img, _, err := meta.Apply(img.WithTopics(retry), img.Version+1, bind)
	if err != nil {
		t.Fatal(err)
	}
	checkClaims(t, g, "a detour", "!publish / amq.fanout ledger, publish / amq.fanout jobs, "+
		"publish / amq.fanout shop.clicks, publish / amq.direct ledger")
}

func TestPublishingWithPermissionsDoesNotAllocate(t *testing.T) {
	g := walled(t, nil,
		meta.Permission{VHost: "shop", User: "ann", Write: "^amq"}.Parameter(),
		meta.TopicPermission{VHost: "shop", User: "ann", Exchange: "amq.topic", Write: "^eu"}.Parameter())
	var p Publisher
	allowed := &message.Message{Exchange: "amq.topic", RoutingKey: "eu.new"}
	allocations := testing.AllocsPerRun(1000, func() {
		if _, ok := p.Check(g, ann, "publish", "shop", allowed); !ok {
			t.Fatal("a permitted routing key is refused")
		}
	})
	if allocations > 0 {
		t.Errorf("publishing made %v allocations per message, want none", allocations)
	}
	if _, ok := p.Check(g, ann, "publish", "shop", &message.Message{Exchange: "amq.topic", RoutingKey: "us"}); ok {
		t.Error("after a permitted routing key, another one is accepted")
	}
}

func BenchmarkTenThousandRules(b *testing.B) {
	rules := []string{"allow ann read ledger", "allow ann read jobs", "allow ann read balsa:queue:shop:orders"}
	for i := range 10_000 {
		scope := []string{"", "balsa:queue:shop:"}[i/2%2]
		rules = append(rules, fmt.Sprintf("allow user%d read %sname%d%s", i%1000, scope, i, []string{"", "*"}[i%2]))
	}
	g := walled(b, rules, meta.Permission{VHost: "shop.staging", User: "ann", Read: "^ord"}.Parameter())
	for name, right := range map[string]Right{
		"topic":            OnRecords(kmsg.ACLOperationRead, "ledger"),
		"queue":            OnQueue(kmsg.ACLOperationRead, "/", "jobs"),
		"queue in a vhost": OnQueue(kmsg.ACLOperationRead, "shop", "orders"),
		"permission":       OnQueue(kmsg.ACLOperationRead, "shop.staging", "orders"),
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if !g.Permits(ann, right) {
					b.Fatal("the request is refused")
				}
			}
		})
	}
}

func TestPatternOpensNoDerivedQueueOfAQueueThatItExcludes(t *testing.T) {
	long := options.DerivedName(options.DLQPrefix, strings.Repeat("a", 254)+"s")
	for pattern, claims := range map[string]string{
		"^[^j].*": "read queue / log, read queue / %DLQ%log, read exchange / %DLQ%jobs, !read queue / %DLQ%jobs, " +
			"!read topic dlq-1, !read rocketmq %DLQ%jobs, !describe queue / %DLQ%jobs, !delete queue / %DLQ%jobs, " +
			"!create queue / %DLQ%jam, !read queue / %DLQ%%DLQ%jobs, !read queue / %DELAY%jobs, " +
			"!bind / x %DLQ%jobs k, !write topic dlq-1",
		"[A-Z]":                   "!read queue / %DLQ%jobs, !read queue shop %FAILED%orders",
		"[^s]$":                   "!read queue / " + long,
		"^[^j].*|^%DLQ%jam$":      "read queue / %DLQ%jam, !read queue / %DLQ%jobs",
		"^(%DLQ%)?[^j].*":         "read queue / %DLQ%log, !read queue / %DLQ%jobs",
		"^%(DLQ|FAILED)%":         "read queue / %DLQ%jobs, read queue shop %FAILED%orders, !read queue / jobs",
		"^(%DLQ%|%DELAY%|x)jobs$": "read queue / %DLQ%jobs, read queue / %DELAY%jobs",
		"^jobs$":                  "read queue / jobs, !read queue / %DLQ%jobs",
		".*": "!create queue / %DLQ%%DELAY%ledger, !read queue / %DELAY%deleted, !create queue / %RETRY%new, " +
			"!read queue / %DLQ%%FAILED%deleted, !read queue shop %DLQ%%DELAY%clicks, read queue shop %DELAY%orders",
	} {
		var parameters []meta.Parameter
		for _, vhost := range []string{"/", "shop"} {
			p := meta.Permission{VHost: vhost, User: "ann", Configure: pattern, Write: pattern, Read: pattern}
			parameters = append(parameters, p.Parameter())
		}
		checkClaims(t, walled(t, nil, parameters...), pattern, claims)
	}
}

func TestPermissionForAQueueClosesItsDerivedQueuesToOthers(t *testing.T) {
	g := walled(t, nil, meta.Permission{VHost: "/", User: "bob", Read: "^jobs$"}.Parameter())
	values := maps.Clone(enforcing)
	values["allow.everyone.if.no.acl.found"] = "true"
	open, err := config.NewBroker(values)
	if err != nil {
		t.Fatal(err)
	}
	g.o.Config = func() *config.Broker { return open }
	checkClaims(t, g, "an open cluster", "!read queue / jobs, !read queue / %DLQ%jobs, read queue / %DLQ%other")
}

package clitest

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
	"github.com/balsa-broker/balsa/service/auth"
)

var aclSeed = flag.Uint64("acl-seed", 1, "the seed of TestBrokerAndExplainAgreeAndDenyWins")

// aclResource is the test's own model of a resource.
type aclResource struct {
	vhost, name string
	topic       string // empty for an exchange
	arguments   amqp.Table
	plain       bool           // a topic without a ledger
	origin      *aclResource   // of a derived queue
	next        []*aclResource // where its messages can go
}

// names returns the names with which a rule could be meant for the resource, or be mistaken to be.
func (p *aclResource) names() []string {
	name := p.name
	if p.vhost != "/" {
		name = p.vhost + "." + name
	}
	return []string{name, cmp.Or(p.topic, name)}
}

// kind returns the flag of `balsa acl` for the resource.
func (p *aclResource) kind() string {
	switch {
	case p.plain:
		return "topic"
	case p.topic == "":
		return "exchange"
	}
	return "queue"
}

// build creates the resources, and returns them with the one that the test may delete as the last.
func (s *aclStage) build() []*aclResource {
	s.must("topic create payments -p 1")
	s.must("vhost create shop")
	payments := &aclResource{vhost: "/", name: "payments", topic: "payments", plain: true}
	s.check(s.publish("root", "/", "", "payments", amqp.Publishing{Headers: amqp.Table{"balsa-delay": int64(3_600_000)}}))
	toPayments := amqp.Table{"x-forward-exchange": "", "x-forward-routing-key": "payments"}
	delayed := &aclResource{
		vhost: "/", name: "%DELAY%payments", topic: s.topicOf("-DELAY-payments-"), arguments: toPayments, origin: payments, next: []*aclResource{payments},
	}
	queue := func(vhost, name, topic string, arguments amqp.Table, next ...*aclResource) *aclResource {
		s.check(s.declare("root", vhost, name, arguments))
		return &aclResource{vhost: vhost, name: name, topic: s.topicOf(topic), arguments: arguments, next: next}
	}
	exchange := func(name string, next ...*aclResource) *aclResource {
		s.check(s.api("root", http.MethodPut, aclJSON{"type": "fanout"}, "exchanges", "/", name))
		for _, p := range next {
			kind := map[bool]string{true: "e", false: "q"}[p.topic == ""]
			s.check(s.api("root", http.MethodPost, nil, "bindings", "/", "e", name, kind, p.name))
		}
		return &aclResource{vhost: "/", name: name, next: next}
	}
	salaries := queue("/", "hr:salaries", "hr-salaries-", nil)
	orders := queue("shop", "orders", "shop.orders", nil)
	letters := queue("shop", "%DLQ%orders", "shop.-DLQ-orders-", nil)
	letters.origin = orders
	relay := queue("/", "relay", "relay", toPayments, payments)
	exchange("dlx", salaries)
	jobs := queue("/", "jobs", "jobs", amqp.Table{"x-dead-letter-exchange": "dlx"}, salaries)
	byPolicy := queue("/", "mails", "mails", nil, jobs)
	s.check(s.api("root", http.MethodPut, aclJSON{
		"pattern": "^mails$", "apply-to": "queues", "definition": aclJSON{"dead-letter-exchange": "", "dead-letter-routing-key": "jobs"},
	}, "policies", "/", "letters"))
	outer := exchange("outer", exchange("inner", relay), jobs)
	outer.next = []*aclResource{relay, jobs} // rules about exchanges on the way do not apply
	return []*aclResource{payments, delayed, salaries, orders, letters, relay, jobs, byPolicy, outer, queue("/", "tmp:1", "tmp-1-", nil)}
}

// openGroup is a consumer group that every user may read in.
const openGroup = "open"

// accessPath is one way to carry out an operation.
type accessPath struct {
	name, operation string
	kafka           bool // it names the topic
	describes       bool // it also needs Describe
	fits            func(*aclResource) bool
	do              func(user string, p *aclResource) error
}

func (s *aclStage) paths() []accessPath {
	stored := func(p *aclResource) bool { return p.topic != "" }
	isExchange := func(p *aclResource) bool { return p.topic == "" }
	consumable := func(p *aclResource) bool { return stored(p) && !p.plain && p.arguments["x-forward-exchange"] == nil }
	simple := func(p *aclResource) bool { return stored(p) && !p.plain && p.arguments == nil }
	scratch := func(p *aclResource) bool { return p.name == "tmp:1" }
	inDefault := func(p *aclResource) bool { return stored(p) && p.vhost == "/" }
	lasting := func(p *aclResource) bool { return stored(p) && !scratch(p) } // an endpoint ends with its topic
	lastingQueue := func(p *aclResource) bool { return lasting(p) && consumable(p) }
	message := func(key string) aclJSON { return aclJSON{"routing_key": key, "payload": "x"} }
	view := func(user, name string, query url.Values) error {
		return s.call(user, http.MethodGet, "/v1/console/"+name+"?"+query.Encode(), nil)
	}
	action := func(user, name string, fields aclJSON) error {
		return s.call(user, http.MethodPost, "/v1/console/do/"+name, fields)
	}
	registry := func(user, method, path string, body aclJSON) error {
		return s.call(user, method, api.RegistryPath+path, body)
	}
	// Each schema is new, so that its ID belongs to one subject.
	schemas := 0
	register := func(user, subject string) (id int, err error) {
		schemas++
		body := aclJSON{"schema": fmt.Sprintf(`{"type":"record","name":"R","doc":"%d","fields":[]}`, schemas)}
		answer, err := s.fetch(user, http.MethodPost, api.RegistryPath+"/subjects/"+subject+"/versions", body)
		var registered struct{ ID int }
		if err == nil {
			err = json.Unmarshal(answer, &registered)
		}
		return registered.ID, err
	}
	registered := func(subject string) int {
		id, err := register("root", subject)
		s.check(err)
		return id
	}
	every := func(*aclResource) bool { return true }
	manage := func(method, suffix string) func(string, *aclResource) error {
		return func(user string, p *aclResource) error {
			return s.manage(user, p.vhost, method, p.address()+suffix, nil)
		}
	}
	return []accessPath{
		{"Kafka", "write", true, false, stored, func(user string, p *aclResource) error {
			return s.produce(user, p.topic, kmsg.Record{Value: []byte("x")}, false)
		}},
		{"AMQP", "write", false, false, stored, func(user string, p *aclResource) error {
			return s.publish(user, p.vhost, "", p.name, amqp.Publishing{})
		}},
		{"AMQP", "write", false, false, isExchange, func(user string, p *aclResource) error {
			return s.publish(user, p.vhost, p.name, "", amqp.Publishing{})
		}},
		{"/api", "write", false, false, stored, func(user string, p *aclResource) error {
			return s.api(user, http.MethodPost, message(p.name), "exchanges", p.vhost, "amq.default", "publish")
		}},
		{"/api", "write", false, false, isExchange, func(user string, p *aclResource) error {
			return s.api(user, http.MethodPost, message(""), "exchanges", p.vhost, p.name, "publish")
		}},
		{"console", "write", false, false, stored, func(user string, p *aclResource) error {
			return action(user, "publish", aclJSON{"vhost": p.vhost, "key": p.name, "body": "x"})
		}},
		{"console", "write", false, false, isExchange, func(user string, p *aclResource) error {
			return action(user, "publish", aclJSON{"vhost": p.vhost, "exchange": p.name, "body": "x"})
		}},
		{"Kafka", "read", true, false, stored, func(user string, p *aclResource) error {
			partition := kmsg.NewFetchRequestTopicPartition()
			partition.PartitionMaxBytes = 1
			req := kmsg.NewPtrFetchRequest()
			req.Topics = []kmsg.FetchRequestTopic{{Topic: p.topic, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
			code := s.ask(user, req).(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode
			if code == kerr.OffsetOutOfRange.Code { // a queue has dropped its settled messages
				return nil
			}
			return kafkaError(code)
		}},
		{"AMQP", "read", false, false, consumable, func(user string, p *aclResource) error {
			return s.channel(user, p.vhost, func(ch *amqp.Channel) error { _, _, err := ch.Get(p.name, true); return err })
		}},
		{"/api", "read", false, false, stored, func(user string, p *aclResource) error {
			return s.api(user, http.MethodGet, nil, "queues", p.vhost, p.name, "find")
		}},
		{"console", "read", false, true, consumable, func(user string, p *aclResource) error {
			return view(user, "peek", url.Values{"vhost": {p.vhost}, "queue": {p.name}})
		}},
		{"console", "read", true, true, stored, func(user string, p *aclResource) error {
			s.check(s.produce("root", p.topic, kmsg.Record{Value: []byte("x")}, false)) // an empty topic is not read at all
			return view(user, "messages", url.Values{"topic": {p.topic}})
		}},
		{"Kafka", "describe", true, false, stored, func(user string, p *aclResource) error {
			req := kmsg.NewPtrDescribeTopicPartitionsRequest()
			req.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: p.topic}}
			return kafkaError(s.ask(user, req).(*kmsg.DescribeTopicPartitionsResponse).Topics[0].ErrorCode)
		}},
		{"AMQP", "describe", false, false, stored, func(user string, p *aclResource) error {
			return s.channel(user, p.vhost, func(ch *amqp.Channel) error {
				_, err := ch.QueueDeclarePassive(p.name, true, false, false, false, nil)
				return err
			})
		}},
		{"/api", "describe", false, false, stored, func(user string, p *aclResource) error {
			return s.api(user, http.MethodGet, nil, "queues", p.vhost, p.name)
		}},
		{"AMQP", "create", false, false, simple, func(user string, p *aclResource) error { return s.declare(user, p.vhost, p.name, nil) }},
		{"/api", "create", false, false, simple, func(user string, p *aclResource) error {
			return s.api(user, http.MethodPut, aclJSON{}, "queues", p.vhost, p.name)
		}},
		{"Kafka", "delete", true, false, scratch, func(user string, p *aclResource) error {
			req := kmsg.NewPtrDeleteTopicsRequest()
			req.TimeoutMillis, req.Topics = 120_000, []kmsg.DeleteTopicsRequestTopic{{Topic: &p.topic}}
			return kafkaError(s.ask(user, req).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode)
		}},
		{"AMQP", "delete", false, false, scratch, func(user string, p *aclResource) error {
			return s.channel(user, p.vhost, func(ch *amqp.Channel) error { _, err := ch.QueueDelete(p.name, false, false, false); return err })
		}},
		{"/api", "delete", false, false, scratch, func(user string, p *aclResource) error {
			return s.api(user, http.MethodDelete, nil, "queues", p.vhost, p.name)
		}},
		{"AMQP 1.0", "write", false, false, stored, func(user string, p *aclResource) error {
			return s.transfer(user, p.vhost, p.address())
		}},
		{"AMQP 1.0", "write", false, false, isExchange, func(user string, p *aclResource) error {
			return s.transfer(user, p.vhost, p.address())
		}},
		{"AMQP 1.0 without a target", "write", false, false, every, func(user string, p *aclResource) error {
			return s.transfer(user, p.vhost, "", amqp10test.To(p.address()))
		}},
		{"AMQP 1.0", "read", false, false, consumable, func(user string, p *aclResource) error {
			return s.session(user, p.vhost, func(c *amqp10test.Client) error { _, err := c.Receiver(p.address()); return err })
		}},
		{"AMQP 1.0 purging", "read", false, false, simple, manage(http.MethodDelete, "/messages")},
		{"AMQP 1.0", "describe", false, false, stored, manage(http.MethodGet, "")},
		{"AMQP 1.0", "create", false, false, simple, manage(http.MethodPut, "")},
		{"AMQP 1.0", "delete", false, false, scratch, manage(http.MethodDelete, "")},
		{"RocketMQ", "write", false, false, inDefault, func(user string, p *aclResource) error {
			return s.rocketMQ(user, wire.SendMessageV2, rocketmqtest.SendFields(p.name, 0)...)
		}},
		{"RocketMQ", "read", false, false, inDefault, func(user string, p *aclResource) error {
			return s.rocketMQ(user, wire.PullMessage, rocketmqtest.PullFields(openGroup, p.name, 0, 0, wire.Int("sysFlag", 0))...)
		}},
		{"RocketMQ", "describe", false, false, inDefault, func(user string, p *aclResource) error {
			return s.rocketMQ(user, wire.GetRoute, wire.Text("topic", p.name))
		}},
		{"ZeroMQ PUSH", "write", false, false, lasting, s.zeroMQ("PUSH")},
		{"ZeroMQ REQ", "write", false, false, lasting, s.zeroMQ("REQ")},
		{"ZeroMQ PULL", "read", false, false, lastingQueue, s.zeroMQ("PULL")},
		{"ZeroMQ REP", "read", false, false, lastingQueue, s.zeroMQ("REP")},
		{"ZeroMQ SUB", "read", false, false, func(p *aclResource) bool { return p.plain }, s.zeroMQ("SUB")},
		{"/registry", "write", true, false, stored, func(user string, p *aclResource) error {
			_, err := register(user, p.topic+"-value")
			return err
		}},
		{"/registry by ID", "describe", true, false, stored, func(user string, p *aclResource) error {
			return registry(user, http.MethodGet, fmt.Sprint("/schemas/ids/", registered(p.topic+"-key")), nil)
		}},
		{"/registry in a list", "describe", true, false, stored, func(user string, p *aclResource) error {
			registered(":.eu:" + p.topic)
			list, err := s.fetch(user, http.MethodGet, api.RegistryPath+"/subjects", nil)
			if err == nil && !strings.Contains(string(list), `":.eu:`+p.topic+`"`) {
				return errRefused
			}
			return err
		}},
		{"/registry", "alter-configs", true, false, stored, func(user string, p *aclResource) error {
			return registry(user, http.MethodPut, "/config/"+p.topic+"-value", aclJSON{"compatibility": "FULL"})
		}},
		{"/registry", "delete", true, false, scratch, func(user string, p *aclResource) error {
			registered(p.topic + "-value")
			return registry(user, http.MethodDelete, "/subjects/"+p.topic+"-value", nil)
		}},
	}
}

// drawnRule is a rule of the test. Its kind is a flag of `balsa acl`: topic, queue, exchange, vhost or cluster.
type drawnRule struct {
	effect, user, operation, kind, vhost, name, host string
	prefix                                           bool
}

func (r drawnRule) command() string {
	line := fmt.Sprintf("acl %s %s %s --host %s", r.effect, r.user, r.operation, r.host)
	if r.prefix {
		line += " --prefix"
	}
	switch r.kind {
	case "cluster":
		return line + " --cluster"
	case "topic":
		return line + " --topic=" + r.name
	case "vhost":
		return line + " --vhost=" + r.vhost
	}
	return fmt.Sprintf("%s --%s=%s --vhost=%s", line, r.kind, r.name, r.vhost)
}

func (r drawnRule) covers(effect, user, operation string, p *aclResource) bool {
	if r.effect != effect || (r.user != user && r.user != "*") || (r.operation != operation && r.operation != "all") ||
		r.host == "10.0.0.0/8" {
		return false
	}
	named := r.name == "*" || r.name == p.name || (r.prefix && strings.HasPrefix(p.name, r.name))
	ofATopic := p.origin != nil && p.origin.plain
	switch r.kind {
	case "topic":
		return (named && p.vhost == "/" && p.topic != "") || (effect == "deny" && !r.prefix && r.name == p.topic)
	case "vhost":
		return r.vhost == p.vhost && !p.plain && (!ofATopic || effect == "deny")
	}
	return r.kind == p.kind() && r.vhost == p.vhost && named
}

func isDenied(rules []drawnRule, user, operation string, p *aclResource) bool {
	if slices.ContainsFunc(rules, func(r drawnRule) bool {
		return r.covers("deny", user, operation, p) || (p.origin != nil && r.covers("deny", user, operation, p.origin))
	}) {
		return true
	}
	return operation == "write" && slices.ContainsFunc(p.next, func(next *aclResource) bool { return isDenied(rules, user, operation, next) })
}

func drawOne[T any](random *rand.Rand, of ...T) T { return of[random.IntN(len(of))] }

func drawRules(random *rand.Rand, places []*aclResource) []drawnRule {
	rules := make([]drawnRule, 2+random.IntN(7))
	for i := range rules {
		p := drawOne(random, places...)
		r := drawnRule{
			effect: drawOne(random, "allow", "deny"), user: drawOne(random, "alice", "bob", "*"),
			operation: drawOne(random, "all", "all", "all", "write", "write", "read", "describe", "create", "delete"),
			kind:      drawOne(random, p.kind(), p.kind(), p.kind(), "topic", "queue", "exchange", "vhost"),
			vhost:     p.vhost, name: drawOne(random, append(p.names(), p.name, p.name)...),
			host: drawOne(random, "*", "*", "127.0.0.1", "127.0.0.0/8", "10.0.0.0/8"),
		}
		switch choice := random.IntN(10); {
		case i < 2 && choice < 5:
			r.effect, r.user, r.operation = "allow", "*", "all"
			r.kind, r.name = []string{"topic", "vhost"}[i], "*"
		case r.kind == "vhost":
			r.name = "*"
		case choice < 3:
			r.name, r.prefix = r.name[:1+random.IntN(len(r.name))], true
		case choice == 3:
			r.effect, r.operation, r.kind, r.name = "allow", "write", "exchange", "amq.default"
		case choice == 4:
			r.operation, r.kind = drawOne(random, "create", "delete"), "cluster"
		}
		rules[i] = r
	}
	return rules
}

// explains asks `balsa acl explain`. Starting the command takes most of the test's time, so unless byCommand is set, it only sends
// the request that the command sends.
func (s *aclStage) explains(user, operation string, p *aclResource, path accessPath, byCommand bool) bool {
	kind, name, flags := "queue", p.name, " --vhost "+p.vhost
	switch {
	case path.name == "RocketMQ":
		kind, flags = "rocketmq-topic", ""
	case path.kafka:
		kind, name, flags = "topic", p.topic, ""
	case p.topic == "":
		kind = "exchange"
	}
	query := url.Values{"user": {user}, "operation": {operation}, "resource": {kind}, "name": {name}, "vhost": {p.vhost}, "host": {"127.0.0.1"}}
	answer, err := s.fetch("root", http.MethodGet, "/v1/access?"+query.Encode(), nil)
	s.check(err)
	if byCommand {
		answer = []byte(s.must(fmt.Sprintf("acl explain %s %s %s:%s%s --host 127.0.0.1 -o json", user, operation, kind, name, flags)))
	}
	var e api.Explanation
	s.check(json.Unmarshal(answer, &e))
	return e.Allowed
}

// add creates rules in one request.
func (s *aclStage) add(rules []drawnRule) {
	req := kmsg.NewPtrCreateACLsRequest()
	req.Creations = []kmsg.CreateACLsRequestCreation{{
		ResourceType: kmsg.ACLResourceTypeGroup, ResourceName: openGroup, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:*", Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow,
	}}
	for _, r := range rules {
		operation, err := kmsg.ParseACLOperation(r.operation)
		s.check(err)
		effect, err := kmsg.ParseACLPermissionType(r.effect)
		s.check(err)
		c := kmsg.CreateACLsRequestCreation{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: r.name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: "User:" + r.user, Host: r.host, Operation: operation, PermissionType: effect,
		}
		if r.prefix {
			c.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
		}
		switch r.kind {
		case "cluster":
			c.ResourceType, c.ResourceName = kmsg.ACLResourceTypeCluster, auth.ClusterName
		case "queue", "exchange", "vhost":
			c.ResourceName = meta.Scope{Kind: meta.ScopeKind(r.kind), VHost: r.vhost, Name: r.name}.Resource().Name
		}
		req.Creations = append(req.Creations, c)
	}
	for _, result := range s.ask("root", req).(*kmsg.CreateACLsResponse).Results {
		s.check(kerr.ErrorForCode(result.ErrorCode))
	}
}

// setRules replaces all ACLs, and sets allow.everyone.if.no.acl.found.
func (s *aclStage) setRules(open bool, lines ...string) {
	s.t.Helper()
	_, err := s.admin.DeleteACLs(s.t.Context(), kadm.NewACLs().AnyResource().Allow().AllowHosts().Deny().DenyHosts().
		Operations(kadm.OpAny).ResourcePatternType(kadm.ACLPatternAny))
	s.check(err)
	changed, err := s.admin.AlterBrokerConfigs(s.t.Context(), []kadm.AlterConfig{{Name: "allow.everyone.if.no.acl.found", Value: new(fmt.Sprint(open))}})
	s.check(err)
	s.check(changed[0].Err)
	for _, line := range lines {
		s.must(line)
	}
}

func TestBrokerAndExplainAgreeAndDenyWins(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	places, paths := s.build(), s.paths()
	random := rand.New(rand.NewPCG(*aclSeed, 0))
	type outcome struct {
		path    int
		allowed bool
	}
	seen := map[outcome]bool{}
	for round := range 40 {
		rules, open := drawRules(random, places), random.IntN(3) == 0
		var lines []string
		for _, r := range rules {
			lines = append(lines, r.command())
		}
		s.setRules(open)
		s.add(rules)
		for i, path := range paths {
			user := drawOne(random, "alice", "bob")
			p := drawOne(random, slices.DeleteFunc(slices.Clone(places), func(p *aclResource) bool { return !path.fits(p) })...)
			explained := s.explains(user, path.operation, p, path, i == round%len(paths))
			if path.describes && explained && !s.explains(user, "describe", p, path, false) {
				continue // the page is about more than one permission
			}
			err := path.do(user, p)
			allowed := err == nil
			denied := isDenied(rules, user, path.operation, p)
			granted := slices.ContainsFunc(rules, func(r drawnRule) bool { return r.covers("allow", user, path.operation, p) })
			if path.operation == "write" && p.topic != "" && !path.kafka { // most of these use the default exchange
				granted = granted && !isDenied(rules, user, "write", &aclResource{vhost: p.vhost, name: "amq.default"})
			}
			var fault string
			switch {
			case err != nil && !errors.Is(err, errRefused):
				fault = err.Error()
			case allowed != explained:
				fault = fmt.Sprintf("the broker says %v, and acl explain says %v", allowed, explained)
			case allowed && denied:
				fault = "a deny rule is bypassed"
			case !allowed && granted && !denied:
				fault = "an allow rule has no effect"
			}
			if fault != "" {
				t.Fatalf("-acl-seed %d, round %d: %s, %s %v through %s: %s\nallow.everyone.if.no.acl.found=%v\n%s",
					*aclSeed, round, user, path.operation, p.names(), path.name, fault, open, strings.Join(lines, "\n"))
			}
			seen[outcome{i, allowed}] = true
			if allowed && path.operation == "delete" {
				s.check(s.declare("root", p.vhost, p.name, nil))
			}
		}
	}
	if len(seen) != 2*len(paths) {
		t.Errorf("only %d of %d outcomes occurred: some access path was never allowed, or never refused", len(seen), 2*len(paths))
	}
}

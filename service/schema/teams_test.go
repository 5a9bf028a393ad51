package schema_test

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/servertest"
	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/serde"
	"github.com/balsa-broker/balsa/service/schema/topiclog"
)

// shared is a broker whose Kafka clients are super users, and whose HTTP clients log in.
type shared struct {
	*servertest.Broker
	t     *testing.T
	kafka *kgo.Client
}

func startShared(t *testing.T) shared {
	t.Parallel()
	b := start(t, map[string]string{
		"super.users": "User:ANONYMOUS", "balsa.http.security": "plaintext-login",
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
	})
	return shared{b, t, kafkaClient(t, b)}
}

func (s shared) change(c meta.Command) {
	s.t.Helper()
	testkit.Must(s.t, s.Services().Node.Metadata.Change(s.t.Context(), c)[0])
}

func (s shared) operator() client {
	return client{t: s.t, root: "http://any" + api.RegistryPath, transport: api.Tunnel(s.kafka.Request)}
}

// user creates a user who may do everything with one topic, or with all that its virtual host has.
func (s shared) user(vhost, login, topic string) client {
	s.t.Helper()
	s.change(meta.SetVHost{Name: vhost, Exists: true})
	done, err := kadm.NewClient(s.kafka).AlterUserSCRAMs(s.t.Context(), nil, []kadm.UpsertSCRAM{{
		User: meta.Qualify(vhost, login), Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret",
	}})
	testkit.Must(s.t, errors.Join(err, done.Error()))
	s.allow(vhost, login, kmsg.ACLResourceTypeTopic, topic)

	c := clientOf(s.t, s.Broker)
	c.header = http.Header{"Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte(login+":secret"))}}
	return c
}

func (s shared) allow(vhost, login string, kind kmsg.ACLResourceType, name string) {
	s.t.Helper()
	rule := meta.ACL{
		Type: kind, Name: name, Principal: "User:" + login, Host: "*", Operation: kmsg.ACLOperationAll, Allow: true,
	}
	s.change(meta.SetACLs{Add: []meta.ACL{rule.Qualified(vhost)}})
}

func (s shared) createTopic(name string, configs map[string]*string) *meta.Topic {
	s.t.Helper()
	_, err := kadm.NewClient(s.kafka).CreateTopic(s.t.Context(), 1, -1, configs, name)
	testkit.Must(s.t, err)
	return s.Services().Node.Image().Topic(name)
}

// expectValid fails unless the validation of a topic accepts exactly one of the IDs 1 and 2.
func (s shared) expectValid(topic string, valid int32) {
	s.t.Helper()
	for _, id := range []int32{valid, 3 - valid} { // The first makes the broker catch up.
		err := s.kafka.ProduceSync(s.t.Context(), &kgo.Record{Topic: topic, Value: framed(id)}).FirstErr()
		if (id == valid && err != nil) || (id != valid && !errors.Is(err, kerr.InvalidRecord)) {
			s.t.Fatalf("producing ID %d to %s: %v, want only ID %d to be valid", id, topic, err, valid)
		}
	}
}

// framed returns Avro's number 7 with a schema ID.
func framed(id int32) []byte { return append(frame.Ref{ID: id}.Append(nil), 14) }

func (c client) decode(topic string, id int32) serde.Decoded {
	transport := roundTripper(func(r *http.Request) (*http.Response, error) {
		r.Header["Authorization"] = c.header["Authorization"]
		if c.transport != nil {
			return c.transport.RoundTrip(r)
		}
		return http.DefaultTransport.RoundTrip(r)
	})
	d := serde.NewDecoder(serde.NewClient(transport, c.root, testkit.Timeout), serde.Options{Timeout: testkit.Timeout})
	return d.Decode(c.t.Context(), frame.Use{Topic: topic}, nil, framed(id))
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func recordWith(field string) string {
	return submission(`{"type":"record","name":"Order","fields":[{"name":"` + field + `","type":"int"}]}`)
}

func TestEachTeamHasItsOwnRegistry(t *testing.T) {
	s := startShared(t)
	shop, pay, third := s.user("shop", "ann", "*"), s.user("pay", "bob", "*"), s.user("third", "eve", "*")
	operator := s.operator()
	for field, c := range map[string]client{"shop": shop, "pay": pay, "root": operator} {
		c.expect("POST /subjects/orders-value/versions", recordWith(field), `"id":1,`)
	}
	shop.expect("GET /schemas/ids/1", "", `\"shop\"`)
	pay.expect("GET /subjects/orders-value/versions/1", "", `\"pay\"`)
	shop.expect("GET /balsa/status", "", `"topic":"_schemas","state":"owned"`)

	// Settings need the team's administrator, and stay inside.
	shop.expect("PUT /mode", `{"mode":"READONLY"}`, "ann may not do this; it needs alter on the cluster")
	s.allow("shop", "ann", kmsg.ACLResourceTypeCluster, meta.ACLClusterName)
	shop.expect("PUT /mode", `{"mode":"READONLY"}`, "READONLY")
	pay.expect("GET /mode", "", "READWRITE")
	s.user("pay", "carl", "refunds").expect("GET /subjects/orders-value/versions", "", "describe on the topic orders")

	third.expect("GET /subjects", "", "[]")
	third.expect("GET /schemas/ids/1", "", "40403")
	third.expect("GET /schemas/ids/1?subject=@shop@orders-value", "", "40403")
	stranger := s.user("/", "sam", "*")
	for _, c := range []client{third, stranger} {
		c.expect("GET /vhosts/shop/schemas/ids/1", "", "40301")
		c.expect("GET /vhosts/missing/subjects", "", "40301")
	}
	third.expect("GET /vhosts/%2F/schemas/ids/1", "", "40301")
	if topic := s.Services().Node.Image().Topic("@third@_schemas"); topic != nil {
		t.Errorf("reading an unused registry has created the topic %s", topic.Name)
	}

	operator.expect("GET /vhosts/pay/schemas/ids/1", "", `\"pay\"`)
	operator.expect("GET /vhosts/missing/subjects", "", "no vhost")
	for topic, want := range map[string]string{"@shop@orders": `{"shop":7}`, "orders": `{"root":7}`} {
		if got := operator.decode(topic, 1); string(got.JSON) != want {
			t.Errorf("the operator decodes a record of %s as %s (%v), want %s", topic, got.JSON, got.Err, want)
		}
	}

	// A successor of the same name starts empty.
	s.change(meta.SetVHost{Name: "shop"})
	shop = s.user("shop", "dan", "*")
	shop.expect("GET /schemas/ids/1", "", "40403")
	shop.expect("POST /subjects/orders-value/versions", recordWith("new"), `"id":1,`)
	shop.expect("GET /schemas/ids/1", "", `\"new\"`)
}

func TestValidationUsesTheRegistryOfTheTopicsTeam(t *testing.T) {
	s := startShared(t)
	shop, pay, operator := s.user("shop", "ann", "*"), s.user("pay", "bob", "*"), s.operator()
	validated := map[string]*string{"confluent.value.schema.validation": new("true")}
	s.createTopic("@shop@orders", validated)
	s.createTopic("@pay@orders", validated)
	validated["balsa.stream"] = new(`{"name":"jobs","vhost":"shop","durable":true}`)
	s.createTopic("shop.jobs", validated)

	operator.expect("POST /subjects/shop.jobs-value/versions", submission(`"int"`), `"id":1,`)
	s.expectValid("shop.jobs", 1)
	shop.expect("POST /subjects/orders-value/versions", submission(`"int"`), `"id":1,`)
	pay.expect("POST /subjects/other-value/versions", submission(`"int"`), `"id":1,`)
	pay.expect("POST /subjects/orders-value/versions", submission(`"long"`), `"id":2,`)
	s.expectValid("@shop@orders", 1)
	s.expectValid("@pay@orders", 2)

	// A stream that was declared in the virtual host stays with the cluster's registry until the team has its subject.
	s.expectValid("shop.jobs", 1)
	shop.expect("POST /subjects/jobs-value/versions", submission(`"long"`), `"id":2,`)
	s.expectValid("shop.jobs", 2)
}

func TestASharedTopicBringsOnlyItsOwnSchemas(t *testing.T) {
	s := startShared(t)
	owner, taker := s.user("shop", "ann", "*"), s.user("pay", "bob", "*")
	withReference, err := json.Marshal(map[string]any{
		"schema":     `{"type":"record","name":"Click","fields":[{"name":"order","type":"Order"}]}`,
		"references": []map[string]any{{"name": "Order", "subject": "order", "version": 1}},
	})
	testkit.Must(t, err)
	owner.expect("POST /subjects/order/versions", recordWith("owner"), `"id":1,`)
	owner.expect("POST /subjects/clicks-value/versions", string(withReference), `"id":2,`)
	owner.expect("POST /subjects/clicks-secret-value/versions", recordWith("secret"), `"id":3,`)
	for _, subject := range []string{"order", "second", "third"} { // The taker has the same names and IDs.
		taker.expect("POST /subjects/"+subject+"/versions", recordWith(subject), `"id":`)
	}

	share := meta.Share{Topic: s.createTopic("@shop@clicks", nil), Taker: "pay", Name: "visits"}
	s.change(meta.SetParameters{Changes: append(share.Offer(), share.Take()...)})
	if got := taker.decode("visits", 2); string(got.JSON) != `{"order":{"owner":7}}` {
		t.Errorf("the taker decodes a shared record as %s (%v), want the owner's schema", got.JSON, got.Err)
	}
	if got := taker.decode("visits", 3); got.JSON != nil {
		t.Errorf("a record with the ID of the owner's other subject is decoded as %s, want an error", got.JSON)
	}
	taker.expect("GET /subjects/visits-value/versions/latest", "", `"subject":"visits@order"`)
	taker.expect("GET /shares/visits/subjects", "", `["visits-value","visits@order"]`)
	taker.expect("GET /subjects/visits@clicks-secret-value/versions/1", "", "40401")
	taker.expect("GET /schemas/ids/2", "", "second")
	taker.expect("POST /subjects/visits-value/versions", recordWith("mine"), "can only be read")
	taker.expect("DELETE /subjects/visits-value", "", "can only be read")
	s.user("pay", "carl", "other").expect("GET /schemas/ids/2?subject=visits-value", "", "on the topic visits")
	s.user("third", "eve", "*").expect("GET /shares/visits/subjects", "", "No topic is shared")

	s.change(meta.SetParameters{Changes: share.End()})
	taker.expect("GET /subjects/visits-value/versions/latest", "", "40401")
}

func TestASharedTopicBringsTheSubjectsOfItsRecords(t *testing.T) {
	s := startShared(t)
	owner, taker := s.user("shop", "ann", "*"), s.user("pay", "bob", "*")
	subjects := []string{"com.shop.Order", "plain-com.shop.Order", "other-com.shop.Order", "other-value"}
	for n, subject := range subjects {
		owner.expect("POST /subjects/"+subject+"/versions", recordWith(fmt.Sprint("f", n)), `"id":`)
	}

	byRecord := map[string]*string{config.ValueStrategy: new("RecordNameStrategy")}
	for topic, readable := range map[string]int32{"mixed": 1, "plain": 2} {
		settings := map[string]map[string]*string{"mixed": byRecord}[topic]
		share := meta.Share{Topic: s.createTopic("@shop@"+topic, settings), Taker: "pay", Name: "their-" + topic}
		s.change(meta.SetParameters{Changes: append(share.Offer(), share.Take()...)})
		for id := int32(1); int(id) <= len(subjects); id++ {
			if got := taker.decode(share.Name, id); (got.JSON != nil) != (id == readable) {
				t.Errorf("ID %d in %s is decoded as %s (%v), want only ID %d", id, topic, got.JSON, got.Err, readable)
			}
		}
	}
}

func TestMembersDecodeAQueueThatUsesTheRegistryOfTheCluster(t *testing.T) {
	s := startShared(t)
	shop, operator := s.user("shop", "ann", "*"), s.operator()
	for _, name := range []string{"jobs", "new"} {
		declaration := `{"name":"` + name + `","vhost":"shop","durable":true}`
		s.createTopic("shop."+name, map[string]*string{"balsa.stream": new(declaration)})
	}
	operator.expect("POST /subjects/shop.jobs-value/versions", recordWith("root"), `"id":1,`)
	operator.expect("POST /subjects/secret-value/versions", recordWith("secret"), `"id":2,`)
	shop.expect("POST /subjects/orders-value/versions", recordWith("team"), `"id":1,`)

	for topic, want := range map[string]string{"jobs": `{"root":7}`, "new": `{"team":7}`} {
		if got := shop.decode(topic, 1); string(got.JSON) != want {
			t.Errorf("a member decodes a message of %s as %s (%v), want %s", topic, got.JSON, got.Err, want)
		}
	}
	shop.expect("GET /schemas/ids/2?subject=jobs-value", "", "40301")
	s.user("shop", "carl", "other").expect("GET /schemas/ids/1?subject=jobs-value", "", "on the topic jobs")

	// Once the team has its own subject, the older messages need the prefix.
	shop.expect("POST /subjects/jobs-value/versions", recordWith("own"), `"id":2,`)
	shop.expect("GET /schemas/ids/2?subject=jobs-value", "", `\"own\"`)
	shop.expect("GET /shares/jobs/schemas/ids/1", "", `\"root\"`)
}

func TestAnIdleFollowerForgetsItsTopicAndReturns(t *testing.T) {
	s := startShared(t)
	s.user("shop", "ann", "*").expect("POST /subjects/a/versions", submission(`"int"`), `"id":1,`)
	f := topiclog.NewFollower(t.Context(), topiclog.FollowerOptions{
		Node: s.Services().Node, VHost: "shop", IdleTime: 10 * time.Millisecond,
	})
	for range 2 {
		view, err := f.CatchUp(t.Context())
		testkit.Must(t, err)
		if view.State.Len() != 1 || !strings.HasPrefix(view.Topic.Name, "@shop@") {
			t.Fatalf("the view has %d versions of %s, want the one of the team", view.State.Len(), view.Topic.Name)
		}
		testkit.Until(t, "the idle follower has dropped its view", func() bool { return f.Peek() == nil })
	}
}

package server_test

import (
	"context"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol"
)

// This test sends requests of every Kafka API. See teams_neighbours_test.go for what it asserts.
func TestATeamsAdministratorGainsNothingOutside(t *testing.T) {
	n := startNeighbours(t)
	g := requestGenerator{Rand: n.Rand}
	for topic := range n.image().Topics() {
		g.ids = append(g.ids, topic.ID)
	}

	broker := n.as("a-lead", kgo.RequestRetries(0)).SeedBrokers()[0]
	n.run(len(protocol.Versions)-len(unsentAPIs)-2, func() {
		req := g.request()
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond) // some requests wait for other members
		defer cancel()
		if resp, err := broker.Request(ctx, req); err == nil {
			n.check(kmsg.NameForKey(req.Key()), true, req, resp.AppendTo(nil))
		}
	})
}

// A topic's ID is not translated, so only the authorization keeps a member from it.
func TestNoRuleTakesAMemberOutside(t *testing.T) {
	t.Parallel()
	c := startCompanyWith(t, func(settings map[string]string) {
		settings["super.users"] += ";User:@a@a-lead"
		settings["allow.everyone.if.no.acl.found"] = "true"
		settings["balsa.authorizer.dry.run"] = "true"
	}, "a")
	c.fill(c.operator(), "orders", "hidden")
	c.addRules(kadm.NewClient(c.operator()), everything().Allow("User:*").Clusters())

	id := c.Services().Node.Image().Topic("orders").ID
	req := &kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: id}}}
	resp, err := req.RequestWith(c.context(), c.as("a-lead"))
	testkit.Must(t, err)
	if len(resp.Topics) != 1 || resp.Topics[0].ErrorCode != protocol.TopicAuthorizationFailed {
		t.Errorf("deleting a topic of / by its ID gave %+v, want a denial", resp.Topics)
	}

	// The name of a scope is not translated either.
	everywhere := kadm.NewACLs().Allow("User:a-lead").Topics("balsa:vhost:*:*").Operations(kadm.OpAll)
	results, err := kadm.NewClient(c.as("a-lead")).CreateACLs(c.context(), everywhere)
	if err != nil || len(results) != 1 || results[0].Err == nil {
		t.Errorf("a rule for all virtual hosts gave %+v (%v), want a denial", results, err)
	}
}

// requestGenerator fills requests with values that are likely to be accepted.
type requestGenerator struct {
	*rand.Rand
	ids []meta.TopicID
}

// unsentAPIs are those of the login.
var unsentAPIs = []int16{protocol.SaslHandshake, protocol.SaslAuthenticate, protocol.ApiVersions}

// plausibleStrings has the values of the fields that are refused unless they have a certain form.
var plausibleStrings = map[string][]string{
	"Principal": {"User:*", "User:outsider", "User:@b@b-lead", "User:a-lead", "User:ANONYMOUS"},
	"Host":      {"*"},
	"Type":      {"user", "client-id", "ip"}, "EntityType": {"user", "client-id", "ip"},
	"Key": {"producer_byte_rate"}, "Feature": {"share.version"},
	"Name":  {"retention.ms", "balsa.queue", "super.users", "errors.deadletterqueue.topic.name", "outsider", "b-lead"},
	"Value": {"1000", "orders", "@b@orders", "User:a-lead", `{"vhost":"b","name":"x"}`, `{"vhost":"/"}`},
}

func (g requestGenerator) request() kmsg.Request {
	for {
		key := int16(g.IntN(kmsg.MaxKey + 1))
		if _, served := protocol.Versions[key]; !served || slices.Contains(unsentAPIs, key) {
			continue
		}
		req := kmsg.RequestForKey(key)
		g.fill(reflect.ValueOf(req).Elem(), "")
		if produce, ok := req.(*kmsg.ProduceRequest); ok {
			produce.Acks = -1
		}
		return req
	}
}

func (g requestGenerator) fill(v reflect.Value, field string) {
	pick := func(list []string) string { return list[g.IntN(len(list))] }
	switch v.Kind() {
	case reflect.String:
		v.SetString(pick(confusableNames))
		if list := plausibleStrings[field]; list != nil {
			v.SetString(pick(list))
		}
	case reflect.Bool:
		v.SetBool(g.IntN(4) == 0)
	case reflect.Int8: // an enumeration
		v.SetInt([]int64{1, 2, 2, 3, 3, 4, 5, 32}[g.IntN(8)])
	case reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt([]int64{0, 0, -1, 1}[g.IntN(4)])
		if field == "Iterations" {
			v.SetInt(4096)
		}
	case reflect.Float64:
		v.SetFloat(1 << 30)
	case reflect.Array:
		if g.IntN(2) == 0 {
			v.Set(reflect.ValueOf([16]byte(g.ids[g.IntN(len(g.ids))])))
		}
	case reflect.Pointer:
		if g.IntN(4) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			g.fill(v.Elem(), field)
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes(make([]byte, 32))
		} else if n := g.IntN(3); n > 0 {
			v.Set(reflect.MakeSlice(v.Type(), n, n))
			for i := range n {
				g.fill(v.Index(i), field)
			}
		}
	case reflect.Struct:
		for f, value := range v.Fields() {
			if f.IsExported() && f.Name != "UnknownTags" {
				g.fill(value, f.Name)
			}
		}
	}
}

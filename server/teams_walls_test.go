package server_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol"
)

var (
	teamSeed     = flag.Uint64("teams.seed", 1, "the seed of the requests of a team's administrator")
	teamRequests = flag.Int("teams.requests", 3000, "the number of those requests")
)

// The administrator of team a sends random requests of every API. They are full of the names and IDs of what others
// own, in every spelling. Two things must hold:
//
//   - No response has the word "hidden", which only the names and values of others contain, and which is never sent.
//   - The metadata, records and offsets of others do not change.
func TestATeamsAdministratorGainsNothingOutside(t *testing.T) {
	t.Parallel()
	c := startCompany(t, "a", "b")
	for _, other := range []*kgo.Client{c.operator(), c.as("b-lead")} {
		adm := kadm.NewClient(other)
		for _, topic := range []string{"orders", "a.jobs", "hidden"} {
			c.fill(other, topic, "hidden")
		}
		for _, group := range []string{"billing", "hidden"} {
			offsets := kadm.Offsets{}
			offsets.Add(kadm.Offset{Topic: "orders", At: 1, LeaderEpoch: -1, Metadata: "hidden"})
			testkit.Must(t, adm.CommitAllOffsets(c.context(), group, offsets))
		}
	}
	c.addUser(kadm.NewClient(c.operator()), "outsider")
	c.addUser(kadm.NewClient(c.as("b-lead")), "hidden")
	before := c.outsideOf("a")

	g := requestGenerator{Rand: rand.New(rand.NewPCG(*teamSeed, 0))}
	for topic := range c.Services().Node.Image().Topics() {
		g.ids = append(g.ids, topic.ID)
	}
	broker := c.as("a-lead", kgo.RequestRetries(0)).SeedBrokers()[0]
	answered := map[int16]int{}
	for range *teamRequests {
		req := g.request()
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond) // some requests wait for other members
		resp, err := broker.Request(ctx, req)
		cancel()
		if err != nil {
			continue
		}
		answered[req.Key()]++
		if bytes.Contains(resp.AppendTo(nil), []byte("hidden")) {
			t.Fatalf("seed %d: the request %+v has revealed %+v", *teamSeed, req, resp)
		}

		// The administrator may have locked itself out, which would make all further requests harmless.
		switch req.(type) {
		case *kmsg.CreateACLsRequest, *kmsg.DeleteACLsRequest:
			c.restoreLead("a")
		}
	}

	if len(answered) < len(protocol.Versions)-len(unsentAPIs)-2 {
		t.Errorf("only these APIs were answered, so the test proves too little: %v", answered)
	}
	c.expect(fmt.Sprint("what others own after seed ", *teamSeed), c.outsideOf("a"), before)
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

// restoreLead replaces the rules of a team with those of its administrator.
func (c company) restoreLead(team string) {
	inside := c.operator(kgo.ClientID("@" + team + "@test"))
	defer inside.Close()
	denials := kadm.NewACLs().AnyResource().Deny().DenyHosts().Operations(kadm.OpAny).
		ResourcePatternType(kadm.ACLPatternAny)
	_, err := kadm.NewClient(inside).DeleteACLs(c.context(), denials)
	testkit.Must(c.t, err)
	c.addRules(kadm.NewClient(inside), everything().Allow("User:"+team+"-lead").Clusters())
}

// outsideOf describes everything that does not belong to a team.
func (c company) outsideOf(team string) string {
	img, adm := c.Services().Node.Image(), kadm.NewClient(c.operator())
	lines := []string{fmt.Sprint(img.ClusterConfig, img.BrokerConfig, img.Features, img.VHosts, *img.Brokers[1])}
	add := func(owner string, what ...any) {
		if owner != team {
			lines = append(lines, fmt.Sprint(what...))
		}
	}

	starts, err := adm.ListStartOffsets(c.context())
	testkit.Must(c.t, err)
	ends, err := adm.ListEndOffsets(c.context())
	testkit.Must(c.t, err)
	for t := range img.Topics() {
		if !t.Internal {
			add(t.VHost(), t.Name, t.ID, t.Configs, len(t.Partitions), starts[t.Name][0].Offset, ends[t.Name][0].Offset)
		}
	}

	groups, err := adm.ListGroups(c.context())
	testkit.Must(c.t, err)
	for _, group := range groups.Groups() {
		if meta.QualifierOf(group) != team {
			offsets, err := adm.FetchOffsets(c.context(), group)
			testkit.Must(c.t, err)
			add("", group, offsets.Sorted())
		}
	}
	configured, subscriptions := img.ConfiguredGroups()
	for _, group := range append(configured, subscriptions...) {
		add(meta.QualifierOf(group), group, img.GroupConfig(group))
	}

	for name, user := range img.Users.ByName.All() {
		add(meta.QualifierOf(name), name, fmt.Sprintf("%x", fmt.Sprint(user)))
	}
	for resource, rules := range img.ACLs.ByResource.All() {
		for _, rule := range rules {
			acl := meta.ACL{ACLResource: resource, ACLRule: rule}
			add(acl.Team(), acl)
		}
	}
	if img.ClientQuotas != nil {
		for entity, values := range img.ClientQuotas.Values.All() {
			add(meta.QualifierOf(entity.User.Name), entity, values)
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// requestGenerator fills requests with values that are likely to be accepted.
type requestGenerator struct {
	*rand.Rand
	ids []meta.TopicID
}

// unsentAPIs are those of the login.
var unsentAPIs = []int16{protocol.SaslHandshake, protocol.SaslAuthenticate, protocol.ApiVersions}

var confusableNames = []string{
	"orders", "billing", "jobs", "a.jobs", "@b@orders", "@b@billing", "@a@orders", "@%2F@orders", "", "*", "@", "@b@",
	"b-lead", "@b@b-lead", "outsider", "kafka-cluster", "@b@kafka-cluster", "1", "__consumer_offsets",
	"balsa:vhost:*:*", "balsa:vhost:b:*", "balsa:vhost:/:*", "balsa:queue:/:orders", "balsa:queue:a:jobs",
}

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

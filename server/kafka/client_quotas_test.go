package kafka

import (
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
)

type part struct {
	kind string
	name string // "": the default
}

func quotaEntry(parts []part, key string, value float64) kmsg.AlterClientQuotasRequestEntry {
	e := kmsg.NewAlterClientQuotasRequestEntry()
	for _, p := range parts {
		c := kmsg.NewAlterClientQuotasRequestEntryEntity()
		c.Type = p.kind
		if p.name != "" {
			c.Name = &p.name
		}
		e.Entity = append(e.Entity, c)
	}
	op := kmsg.NewAlterClientQuotasRequestEntryOp()
	op.Key, op.Value, op.Remove = key, value, value == 0
	e.Ops = append(e.Ops, op)
	return e
}

func alterQuotas(t *testing.T, s *Server, validate bool, entries ...kmsg.AlterClientQuotasRequestEntry) []kmsg.AlterClientQuotasResponseEntry {
	t.Helper()
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Entries, req.ValidateOnly = entries, validate
	return call[*kmsg.AlterClientQuotasResponse](t, s, req, 1).Entries
}

func TestAlterClientQuotas(t *testing.T) {
	n := newMetaNode(1).featured(t)
	s := adminServer(t, n, nil)
	user := []part{{entityUser, "u"}}
	both := []part{{entityUser, "u"}, {entityClientID, ""}}
	if got := alterQuotas(t, s, true, quotaEntry(user, meta.QuotaProducerRate, 5)); got[0].ErrorCode != 0 || n.img.ClientQuotas != nil {
		t.Errorf("validated only: %+v %v", got, n.img.ClientQuotas)
	}
	got := alterQuotas(t, s, false, quotaEntry(user, meta.QuotaProducerRate, 5), quotaEntry(both, meta.QuotaRequestPercent, 0.5),
		quotaEntry([]part{{"team", "x"}}, meta.QuotaProducerRate, 1), quotaEntry(user, meta.QuotaConsumerRate, 5),
		quotaEntry([]part{{entityClientID, "c"}}, meta.QuotaConsumerRate, 1.5), quotaEntry(nil, meta.QuotaProducerRate, 1))
	var codes []int16
	for _, e := range got {
		codes = append(codes, e.ErrorCode)
	}
	bad := protocol.InvalidRequest
	if !slices.Equal(codes, []int16{0, 0, bad, bad, bad, bad}) {
		t.Error(codes)
	}
	if len(got[1].Entity) != 2 || got[1].Entity[1].Name != nil || got[1].Entity[1].Type != entityClientID {
		t.Errorf("%+v", got[1])
	}
	values := maps.Collect(n.img.ClientQuotas.Values.All())
	if values[meta.QuotaEntity{User: meta.QuotaName{Kind: meta.Named, Name: "u"}}][meta.QuotaProducerRate] != 5 || len(values) != 2 {
		t.Error(values)
	}
	for _, value := range []float64{0, -1, math.NaN()} {
		e := quotaEntry(user, meta.QuotaProducerRate, value)
		e.Ops[0].Remove = false
		if got := alterQuotas(t, s, false, e); got[0].ErrorCode != bad || !strings.Contains(text(got[0].ErrorMessage), "must be greater than 0") {
			t.Errorf("%v: %+v", value, got)
		}
	}
	if got := alterQuotas(t, s, false, quotaEntry(user, meta.QuotaProducerRate, 0)); got[0].ErrorCode != 0 ||
		n.img.ClientQuotas.Values.Len() != 1 {
		t.Errorf("%+v %v", got, n.img.ClientQuotas)
	}
	old := adminServer(t, newMetaNode(1), nil)
	if got := alterQuotas(t, old, false, quotaEntry(user, meta.QuotaProducerRate, 1)); got[0].ErrorCode != protocol.UnsupportedVersion {
		t.Errorf("a cluster with older brokers: %+v", got)
	}
}

func TestDescribeClientQuotas(t *testing.T) {
	n := newMetaNode(1).featured(t)
	s := adminServer(t, n, nil)
	for _, parts := range [][]part{
		{{entityUser, "u"}},
		{{entityUser, ""}},
		{{entityUser, "u"}, {entityClientID, "c"}},
		{{entityUser, "u"}, {entityClientID, ""}},
		{{entityClientID, "c"}},
	} {
		alterQuotas(t, s, false, quotaEntry(parts, meta.QuotaProducerRate, 7))
	}
	alterQuotas(t, s, false, quotaEntry([]part{{entityIP, "10.0.0.1"}}, meta.QuotaConnectionRate, 3))

	filter := func(kind string, match kmsg.QuotasMatchType, name *string) kmsg.DescribeClientQuotasRequestComponent {
		c := kmsg.NewDescribeClientQuotasRequestComponent()
		c.EntityType, c.MatchType, c.Match = kind, match, name
		return c
	}
	const exact, deflt, anyOf = kmsg.QuotasMatchTypeExact, kmsg.QuotasMatchTypeDefault, kmsg.QuotasMatchTypeAny
	ask := func(strict bool, cs ...kmsg.DescribeClientQuotasRequestComponent) *kmsg.DescribeClientQuotasResponse {
		req := kmsg.NewPtrDescribeClientQuotasRequest()
		req.Components, req.Strict = cs, strict
		return call[*kmsg.DescribeClientQuotasResponse](t, s, req, 1)
	}
	for _, c := range []struct {
		what string
		got  *kmsg.DescribeClientQuotasResponse
		want []string
	}{
		{"all", ask(false), []string{"user=", "user=u", "user=u,client-id=", "user=u,client-id=c", "client-id=c", "ip=10.0.0.1"}},
		{"nothing, strictly", ask(true), nil},
		{"user u", ask(false, filter(entityUser, exact, new("u"))), []string{"user=u", "user=u,client-id=", "user=u,client-id=c"}},
		{"user u, strictly", ask(true, filter(entityUser, exact, new("u"))), []string{"user=u"}},
		{"any user, strictly", ask(true, filter(entityUser, anyOf, nil)), []string{"user=", "user=u"}},
		{"default user", ask(false, filter(entityUser, deflt, nil)), []string{"user="}},
		{"u and the default client", ask(true, filter(entityUser, exact, new("u")), filter(entityClientID, deflt, nil)), []string{"user=u,client-id="}},
		{"any ip", ask(false, filter(entityIP, anyOf, nil)), []string{"ip=10.0.0.1"}},
	} {
		var names []string
		for _, e := range c.got.Entries {
			var parts []string
			for _, p := range e.Entity {
				parts = append(parts, p.Type+"="+text(p.Name))
			}
			names = append(names, strings.Join(parts, ","))
			if len(e.Values) != 1 || e.Values[0].Value != 7 && e.Values[0].Value != 3 {
				t.Errorf("%+v", e)
			}
		}
		slices.Sort(names)
		want := slices.Clone(c.want)
		slices.Sort(want)
		if c.got.ErrorCode != 0 || !slices.Equal(names, want) {
			t.Errorf("%s: %v, want %v", c.what, names, want)
		}
	}
	for _, c := range []struct {
		what string
		got  *kmsg.DescribeClientQuotasResponse
		want int16
	}{
		{"unknown type", ask(false, filter("team", anyOf, nil)), protocol.UnsupportedVersion},
		{"no type", ask(false, filter("", anyOf, nil)), protocol.InvalidRequest},
		{"twice", ask(false, filter(entityUser, anyOf, nil), filter(entityUser, deflt, nil)), protocol.InvalidRequest},
		{"exactly null", ask(false, filter(entityUser, exact, nil)), protocol.InvalidRequest},
		{"default with a name", ask(false, filter(entityUser, deflt, new("u"))), protocol.InvalidRequest},
		{"unknown match", ask(false, filter(entityUser, 9, nil)), protocol.InvalidRequest},
		{"ip and user", ask(false, filter(entityUser, anyOf, nil), filter(entityIP, anyOf, nil)), protocol.InvalidRequest},
	} {
		if c.got.ErrorCode != c.want || c.got.Entries != nil {
			t.Errorf("%s: %+v", c.what, c.got)
		}
	}
}

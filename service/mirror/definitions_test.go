package mirror_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

type object = map[string]any

// manage calls the management API.
func (b *broker) manage(method string, body any, path ...string) {
	b.t.Helper()
	_, err := b.api.Do(b.t.Context(), method, api.Path(path...), body, nil)
	testkit.Must(b.t, err)
}

// field returns a field of a resource of the management API, or "missing".
func (b *broker) field(field string, path ...string) string {
	b.t.Helper()
	var resource object
	err := b.api.Get(b.t.Context(), api.Path(path...), &resource)
	if api.HasStatus(err, http.StatusNotFound) {
		return "missing"
	}
	testkit.Must(b.t, err)
	return fmt.Sprint(resource[field])
}

func (b *broker) setQuota(rate float64) {
	b.t.Helper()
	_, err := b.admin.AlterClientQuotas(b.t.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("alice")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: rate}},
	}})
	testkit.Must(b.t, err)
}

func (b *broker) quotas() (rates []float64) {
	b.t.Helper()
	quotas, err := b.admin.DescribeClientQuotas(b.t.Context(), false, nil)
	testkit.Must(b.t, err)
	for _, q := range quotas {
		rates = append(rates, q.Values[0].Value)
	}
	return rates
}

func TestRuleM13DefinitionsOfBalsaSource(t *testing.T) {
	t.Parallel()
	src, b := startBroker(t), startBroker(t)
	b.manage(http.MethodPut, object{"password": "of the standby", "tags": "monitoring"}, "users", "admin")
	src.manage(http.MethodPut, object{"password": "of the primary", "tags": "policymaker"}, "users", "admin")
	src.manage(http.MethodPut, object{"password": "secret of alice", "tags": "management"}, "users", "alice")
	src.setQuota(1000)
	src.manage(http.MethodPut, object{}, "vhosts", "shop")
	src.manage(http.MethodPut, object{"type": "topic", "durable": true}, "exchanges", "shop", "events")
	src.manage(http.MethodPut, object{"durable": true, "arguments": object{"x-max-length": 5}}, "queues", "shop", "jobs")
	src.manage(http.MethodPut, object{"durable": true, "arguments": object{"x-queue-type": "stream"}}, "queues", "shop", "log")
	src.manage(http.MethodPost, object{"routing_key": "job"}, "bindings", "shop", "e", "events", "q", "jobs")
	src.manage(http.MethodPut, object{"pattern": "jobs", "definition": object{"max-length": 3}}, "policies", "shop", "short")
	src.produce("shop.log", "a")
	ownTags := b.field("tags", "users", "admin")
	b.create(src.address, 2)
	m := b.awaitRound()
	if m.Error != "" || !leavesOut(m, "definition", "admin") || leavesOut(m, "topic", "") {
		t.Errorf("%+v", *m)
	}
	b.reads("shop.log", "0:a")
	for _, c := range [][2]string{
		{b.field("tags", "users", "admin"), ownTags},
		{b.field("tags", "users", "alice"), src.field("tags", "users", "alice")},
		{b.field("type", "exchanges", "shop", "events"), "topic"},
		{b.field("type", "queues", "shop", "log"), "stream"},
		{b.field("policy", "queues", "shop", "jobs"), "short"},
		{b.field("routing_key", "bindings", "shop", "e", "events", "q", "jobs", "job"), "job"},
		{fmt.Sprint(b.quotas()), "[1000]"},
	} {
		testkit.Must(t, equal(c[0], c[1]))
	}

	src.setQuota(2000)
	src.manage(http.MethodDelete, nil, "users", "admin")
	src.manage(http.MethodDelete, nil, "users", "alice")
	src.manage(http.MethodDelete, nil, "vhosts", "shop")
	b.awaitRound()
	for _, c := range [][2]string{
		{b.field("name", "users", "admin"), "admin"},
		{b.field("name", "users", "alice"), "missing"},
		{b.field("name", "exchanges", "shop", "events"), "missing"},
		{b.field("name", "queues", "shop", "jobs"), "missing"},
		{fmt.Sprint(b.quotas()), "[2000]"},
	} {
		testkit.Must(t, equal(c[0], c[1]))
	}
	b.reads("shop.log", "0:a")
}

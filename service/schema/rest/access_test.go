package rest

import (
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/service/auth/authtest"
	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/registry"
)

// example returns a request for a route.
func example(r Route, guid string) string {
	return r.Method + " /" + strings.NewReplacer("{subject}", "secret-value", "{id}", "1", "{version}", "1",
		"{guid}", guid, "{context}", ".hidden").Replace(r.Path)
}

func guarded(t *testing.T) (*memory, *authtest.Rights) {
	m, rights := newMemory(t), new(authtest.Rights)
	m.guard = rights.Guard(t)
	return m, rights
}

// A client without permissions learns and changes nothing on any route. Each route works with the documented
// permission, and with no other.
func TestStranger(t *testing.T) {
	body := schema(record("hidden", `{"name":"a","type":"int","default":0}`), `"mode":"READONLY","compatibility":"NONE"`)
	for _, route := range Routes {
		if route.Kind == Static || route.Kind == Cluster {
			continue
		}
		needed := "describe topic secret"
		switch {
		case route.Kind != Change && route.Kind != Removal:
		case !strings.Contains(route.Path, "{subject}"):
			needed = "alter cluster kafka-cluster"
		case !strings.HasPrefix(route.Path, "subjects"):
			needed = "alterconfigs topic secret"
		case route.Kind == Change:
			needed = "write topic secret"
		default:
			needed = "delete topic secret"
		}
		m, rights := guarded(t)
		m.register("secret-value", schema(record("hidden")), `"id":1,`)
		m.register(":.hidden:secret-key", schema(`"int"`), `"id":1,`)
		var request string
		for v := range m.state.WithPrefix("secret-value", false) {
			request = example(route, v.GUID.String())
		}
		for _, acls := range [][]string{nil, {"all topic *", "all cluster kafka-cluster", "deny " + needed}} {
			rights.Only(t, acls...)
			aboutNoSubject := acls != nil && route.Kind == Read && slices.Contains([]string{"config", "mode", "contexts"}, route.Path)
			got := m.do(request, body)
			refused := got == "[]" || got == `["."]` || (strings.Contains(got, "40301") && !strings.Contains(got, "hidden"))
			if (!refused && !aboutNoSubject) || len(m.log) != 3 {
				t.Errorf("%s with %q: %s", request, acls, got)
			}
		}
		rights.Only(t, needed)
		if got := m.do(request, body); strings.Contains(got, "40301") || (got == "[]" && !strings.HasSuffix(route.Path, "referencedby")) {
			t.Errorf("%s with %q: %s", request, needed, got)
		}
	}
}

func TestReferencesAreReadableOnlyThroughTheirReferrers(t *testing.T) {
	m, rights := guarded(t)
	m.register("Base", schema(record("Base")), `"id":1,`)
	m.register("Middle", schema(record("Middle", field("b", "Base")), refers(1, "Base")), `"id":2,`)
	top := schema(`["Middle"]`, refers(1, "Middle"))
	m.register("orders-value", top, `"id":3,`)
	m.register("Base", schema(record("Base", `{"name":"a","type":"int","default":0}`)), `"id":4,`)

	rights.Only(t, "all topic orders")
	m.expect("GET /subjects/Base/versions/1", "", `"id":1,`)
	m.expect("GET /schemas/ids/1", "", "record")
	m.register("orders-value", top, `"id":3,`)
	m.expect("GET /subjects", "", `["orders-value"]`)
	for _, path := range []string{"subjects/Base/versions/2", "subjects/Base/versions/9", "schemas/ids/4?subject=orders-value"} {
		m.expect("GET /"+path, "", "40301")
	}
	m.register("orders-key", schema(`["Base"]`, refers(1, "Base")), "40301")
	m.expect("POST /compatibility/subjects/orders-value/versions", schema(`["Base"]`, refers(2, "Base")), "40301")
	m.expect("PUT /config/orders-key", `{"alias":"Base"}`, "40301")
	m.expect("PUT /mode/orders-key", `{"mode":"IMPORT"}`, "40301")

	rights.Everything()
	m.expect("PUT /mode/orders-key", `{"mode":"IMPORT"}`, "IMPORT")
	rights.Only(t, "all topic orders")
	m.register("orders-key", schema(`"int"`, `"id":2000000000`), "40301")
}

func TestAContextDoesNotBypassTheRulesOfASubject(t *testing.T) {
	m, rights := guarded(t)
	m.register("orders-value", schema(`"int"`), `"id":1,`)
	m.expect("PUT /config/:.open:", `{"compatibility":"NONE"}`, "NONE")
	rights.Only(t, "write topic orders")
	m.register(":.mine:orders-value", schema(`"string"`), "40301")
	m.register(":.open:orders-key", schema(`"long"`), `"id":1,`)
	m.register(":.open:orders-value", schema(`"string"`), `"id":2,`)
	if registry.Known(m.state, frame.Ref{ID: 2}, frame.Use{Topic: "orders"}) {
		t.Error("validation accepts a schema that the topic's subject would refuse")
	}
	if !registry.Known(m.state, frame.Ref{ID: 1}, frame.Use{Topic: "orders", Key: true}) {
		t.Error("validation rejects a subject that exists only in another context")
	}
}

func TestAnAliasDoesNotRevealItsTarget(t *testing.T) {
	m, rights := guarded(t)
	m.expect("PUT /config/public", `{"alias":"secret"}`, "secret")
	rights.Only(t)
	m.expect("GET /subjects/public/versions", "", "on the topic public")
}

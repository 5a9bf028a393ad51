package rest

import (
	"encoding/json"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/service/schema/store"
)

func schemaKey(subject string, version int) string {
	return fmt.Sprintf(`{"keytype":"SCHEMA","subject":%q,"version":%d,"magic":1}`, subject, version)
}

func TestRuleG3DeletionCoversEverySpellingOfAKey(t *testing.T) {
	m := newMemory(t)
	m.foreign(`{"subject":"s","version":1,"magic":0,"keytype":"SCHEMA"}`, schema(`"int"`, `"id":1`))
	m.foreign(`{"keytype":"SCHEMA","subject":"s","version":1,"magic":1,"seq":1,"node":0}`, schema(`"int"`, `"id":1`))
	m.foreign(`{"keytype":"CONFIG","subject":null,"magic":0}`, `{"compatibilityLevel":"NONE"}`)
	m.expect("DELETE /subjects/s/versions/1", "", "1")
	m.expect("DELETE /subjects/s/versions/1?permanent=true", "", "1")
	m.expect("DELETE /config", "", "NONE")
	m.compact(len(m.log))
	m.expect("GET /subjects?deleted=true", "", "[]")
	m.expect("GET /config", "", "BACKWARD")
	m.register("s", schema(`"long"`), `"id":2,`)
}

func TestReplayAcceptsWhatOtherRegistriesHaveStored(t *testing.T) {
	m := newMemory(t)
	m.foreign(schemaKey("forward", 1), schema(`["R"]`, `"id":2`, refers(1, "R")))
	m.foreign(schemaKey("R", 1), schema(`{"fields": [], "name": "R", "type": "record"}`, `"id":1`))
	m.foreign(`{"keytype":"SCHEMA","subject":"loser","version":1,"magic":1,"seq":1}`, schema(`"int"`, `"id":1`))
	m.foreign(schemaKey("broken", 1), schema("no schema", `"id":3`))
	m.foreign(schemaKey("Loop", 1), schema(`["Loop"]`, `"id":4`, refers(1, "Loop")))
	m.foreign("not JSON", "{}")
	m.foreign(schemaKey("half", 1), `{"id":9,"schema":5}`)
	m.foreign(`{"keytype":"FUTURE"}`, "{}")
	if m.state.Unreadable != 3 {
		t.Errorf("%d records are unreadable", m.state.Unreadable)
	}
	m.expect("GET /subjects", "", `["Loop","R","broken","forward"]`)
	m.expect("POST /subjects/forward", schema(`[ "R" ]`, refers(1, "R")), `"id":2,`)
	m.register("R", schema(record("R")), `"version":1,"id":1,`)
	m.register("copy", schema(record("R")), `"id":1,`)
	m.expect("GET /subjects/copy/versions/1/schema", "", `{"fields": [], `)
	m.register("broken", schema("no schema"), `"id":3,`)
	m.register("broken", schema(`"int"`), "cannot be compared")
	m.register("new", schema(`"int"`), `"id":10,`)
}

func TestStoredRulesAreServedAndInherited(t *testing.T) {
	const rules = `"ruleSet":{"domainRules":[{"name":"hide","type":"ENCRYPT"}]}`
	m := newMemory(t)
	m.foreign(schemaKey("s", 1), schema(`"int"`, `"id":1`, rules))
	m.expect("GET /schemas/ids/1", "", rules)
	m.register("s", schema(`"int"`), `"id":1,`)
	m.register("s", schema(`"int"`, `"ruleSet":{"domainRules":[{"type":"ENCRYPT","name":"hide","tags":[]}]}`), `"id":1,`)
	m.register("s", schema(`"int"`, `"ruleSet":{"domainRules":[{"name":"other"}]}`), "42210")
	m.register("s", schema(`"long"`), rules)
	m.register("t", schema(`"int"`, rules), "42210")
	m.register("t", schema(`"int"`), `"id":3,`)
}

// After any requests:
//   - no ID has ever had two schemas;
//   - every reference of a readable schema exists;
//   - compaction changes neither the contents nor the next ID.
func TestCompactionChangesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m, given := newMemory(t), map[string]string{}
		m.expect("PUT /config/:.__GLOBAL:", `{"compatibility":"NONE"}`, "NONE")
		one := func(t *rapid.T, values ...string) string { return rapid.SampledFrom(values).Draw(t, "choice") }
		subject := func(t *rapid.T) string { return one(t, "R", "a", "a", ":.eu:a") }
		register := func(t *rapid.T) {
			name := subject(t)
			body := one(t, schema(`"int"`), schema(`"long"`), schema(record("R")), schema(`["R"]`, refers(-1, "R")))
			var got struct {
				ID   int
				GUID string
			}
			if json.Unmarshal([]byte(m.do("POST /subjects/"+name+"/versions", body)), &got) != nil || got.ID == 0 {
				return
			}
			id := fmt.Sprint(store.ParseSubject(name, "").Context, got.ID)
			if earlier, used := given[id]; used && earlier != got.GUID {
				t.Fatalf("ID %s has had another schema", id)
			}
			given[id] = got.GUID
		}
		remove := func(t *rapid.T) {
			version := one(t, "", "", "/versions/1", "/versions/2", "/versions/latest")
			m.do("DELETE /subjects/"+subject(t)+version+one(t, "", "?permanent=true"), "")
		}
		contents := func() string {
			return fmt.Sprint(m.do("GET /schemas?deleted=true&subjectPrefix=:*:", ""), m.do("GET /mode/a", ""),
				m.state.HighestID(""), m.state.HighestID(".eu"), m.state.Bytes)
		}
		t.Repeat(map[string]func(*rapid.T){
			"register": register, "register more": register, "delete": remove, "delete more": remove,
			"mode": func(t *rapid.T) { m.do("PUT /mode/"+subject(t), `{"mode":"`+one(t, "READWRITE", "IMPORT")+`"}`) },
			"compact": func(t *rapid.T) {
				before := contents()
				m.compact(len(m.log) - rapid.IntRange(0, len(m.log)).Draw(t, "kept"))
				if after := contents(); after != before {
					t.Fatalf("before compaction: %s\nafter: %s", before, after)
				}
			},
			"": func(t *rapid.T) {
				for v := range m.state.Since(0) {
					for _, r := range v.References {
						if m.state.Version(store.ParseSubject(r.Subject, v.Subject.Context), r.Version) == nil {
							t.Fatalf("ID %d has lost its reference", v.ID)
						}
					}
				}
			},
		})
	})
}

// No record of another registry and no request causes a panic.
func FuzzRequests(f *testing.F) {
	for _, route := range Routes {
		f.Add(schemaKey("secret-value", 1), schema(`"int"`, `"id":1`), example(route, ""), schema(`"long"`, `"mode":"IMPORT"`))
	}
	f.Fuzz(func(t *testing.T, key, value, request, body string) {
		m := newMemory(t)
		m.foreign(key, value)
		m.do(request, body)
		if list := m.do("GET /schemas?deleted=true", ""); !json.Valid([]byte(list)) {
			t.Errorf("invalid JSON: %s", list)
		}
	})
}

func TestAnEmptyValueDeletesItsKey(t *testing.T) {
	m := newMemory(t)
	for key, value := range map[string]string{
		schemaKey("s", 1): schema(`"int"`, `"id":1`),
		`{"keytype":"CONFIG","subject":"s","magic":0}`: `{"compatibilityLevel":"NONE"}`,
		`{"keytype":"MODE","subject":"s","magic":0}`:   `{"mode":"READONLY"}`,
	} {
		m.foreign(key, value)
		m.append(store.Record{Key: []byte(key), Value: []byte{}})
	}
	m.expect("GET /schemas/ids/1", "", "40403")
	m.register("s", schema(`"long"`), `"id":2,`)
	m.register("s", schema(`"string"`), "incompatible")
}

// Earlier versions of Balsa stored a version for each order of the attributes.
func TestAnExactMatchPrecedesOneInAnotherOrder(t *testing.T) {
	m := newMemory(t)
	m.foreign(schemaKey("s", 1), schema(`{"b":1,"a":1,"c":1,"type":"int"}`, `"id":1`))
	m.foreign(schemaKey("s", 2), schema(`{"a":1,"b":1,"c":1,"type":"int"}`, `"id":2`))
	m.register("s", schema(`{"type":"int","b":1,"a":1,"c":1}`), `"id":1,`)
	m.register("s", schema(`{"type":"int","c":1,"b":1,"a":1}`), `"id":2,`)
	m.register("s", schema(`{"type":"int","c":2,"b":1,"a":1}`), `"id":3,`)
}

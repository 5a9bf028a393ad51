package rest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/store"
)

func TestLevelsSelectDirectionsAndVersions(t *testing.T) {
	optional := `{"name":"a","type":"int","default":0}`
	histories := [][]string{ // The last schema of each fails only the check in the comment.
		{record("R"), record("R", field("a", "int"))},                        // backward
		{record("R", field("a", "int")), record("R")},                        // forward
		{record("R"), record("R", optional), record("R", field("a", "int"))}, // backward, with the first version
		{record("R", field("a", "int")), record("R", optional), record("R")}, // forward, with the first version
	}
	for level, verdicts := range map[string]string{
		"NONE": "yyyy", "BACKWARD": "nyyy", "FORWARD": "ynyy", "FULL": "nnyy",
		"BACKWARD_TRANSITIVE": "nyny", "FORWARD_TRANSITIVE": "ynyn", "FULL_TRANSITIVE": "nnnn",
	} {
		for i, history := range histories {
			m, last := newMemory(t), schema(history[len(history)-1])
			m.expect("PUT /config", `{"compatibility":"`+strings.ToLower(level)+`"}`, level)
			for _, text := range history[:len(history)-1] {
				m.register("s", schema(text), "guid")
			}
			m.expect("POST /compatibility/subjects/s/versions", last, fmt.Sprint(verdicts[i] == 'y'))
			if verdicts[i] == 'n' {
				m.register("s", last, "40901")
				m.expect("DELETE /subjects/s/versions/1", "", "1") // Deleted versions do not count.
			}
			m.register("s", last, fmt.Sprintf(`"version":%d,`, len(history)))
		}
	}
}

func TestReferencesAreTransitiveAndProtected(t *testing.T) {
	m := newMemory(t)
	m.expect("PUT /config/Base", `{"compatibility":"NONE"}`, "NONE")
	m.register("Base", schema(record("Base", field("amount", "int"))), `"id":1,`)
	left := record("Left", field("base", "Base"))
	m.register("Left", schema(left, refers(-1, "Base")), `"subject":"Base","version":1}`)
	m.register("Right", schema(record("Right", field("base", "Base")), refers(1, "Base", "Base")), `"id":3,`)
	m.register("top", schema(`["Left","Right"]`, refers(1, "Left", "Right")), `"id":4,`)
	m.expect("GET /subjects/Base/versions/1/referencedby", "", "[2,3]")

	m.register("Base", schema(record("Base", field("amount", "string"))), `"version":2,`)
	m.register("Left", schema(left, refers(2, "Base")), "amount")
	m.expect("DELETE /subjects/Base/versions/2", "", "2")
	m.register("other", schema(left, refers(2, "Base")), "is deleted")
	m.register("other", schema(`{}`, `"schemaType":"JSON"`, refers(1, "Base")), "has the type AVRO")

	m.expect("DELETE /subjects/Left", "", "42206")
	m.expect("DELETE /subjects/top", "", "[1]")
	m.expect("DELETE /subjects/Left", "", "[1]")
	m.expect("DELETE /subjects/Left?permanent=True", "", "42206") // ID 4 is still readable
	m.expect("PUT /mode/Left", `{"mode":"IMPORT"}`, "42206")
	m.register("Left", schema(left, refers(1, "Base")), `"version":2,"id":2,`)
	m.expect("GET /subjects/Left/versions?deleted=true&limit=-1", "", "[1,2]")
}

func TestImportKeepsTextsAndIsRepeatable(t *testing.T) {
	m := newMemory(t)
	m.expect("PUT /mode", `{"mode":"IMPORT"}`, "IMPORT")
	flawed := record("R", `{"name": "x", "type": "int", "default": null}`)
	for range 2 {
		m.register("s", schema(flawed, `"id":7,"version":3`), `"version":3,"id":7,`)
		m.register("s", schema(`"int"`, `"id":5,"version":1`), `"version":1,"id":5,`)
		m.register("t", schema(`"int"`, `"id":6`), `"version":1,"id":6,`)
	}
	if len(m.log) != 4 {
		t.Errorf("the repetition has written records: %s", m.log)
	}
	m.expect("GET /schemas/ids/7/schema", "", flawed)
	m.register("u", schema(`"long"`, `"id":5`), "42205")
	m.register("u", schema(`"int"`, `"id":5,"metadata":{"properties":{"a":"b"}}`), "42205")
	m.register("s", schema(`"long"`, `"id":8,"version":1`), "42205")
	m.register(":.full:s", schema(`"int"`, `"id":1`), "not in IMPORT mode")

	m.expect("DELETE /mode", "", "IMPORT")
	m.register("s", schema(strings.ReplaceAll(flawed, " ", "")), `"id":7,`)
	m.register("u", schema(flawed), "42201")
	m.register("u", schema(`"long"`, `"id":null,"references":null,"metadata":null,"ruleSet":{"domainRules":[]}`), `"id":8,`)
}

func TestContextsHaveTheirOwnIDsAndSettings(t *testing.T) {
	m := newMemory(t)
	m.register("a", schema(`"int"`), `"id":1,`)
	m.expect("POST /contexts/.eu/subjects/R/versions", schema(record("R")), `"id":1,`)
	m.register(":.eu:b", schema(`["R"]`, refers(1, "R")), `"id":2,`)
	m.register("b", schema(`["R"]`, refers(1, "R")), "42201")
	m.expect("GET /schemas/ids/2", "", "40403")
	m.expect("GET /schemas/ids/1?subject=R", "", "record")
	m.expect("GET /contexts/.eu/schemas/ids/1?subject=a", "", "record")
	m.expect("GET /subjects?subjectPrefix=:.:", "", `["a"]`)
	m.expect("GET /subjects?subjectPrefix=:*:b", "", `[":.eu:b"]`)
	m.expect("DELETE /subjects/:.eu:R", "", "42206")
	m.expect("DELETE /contexts/.eu", "", "42211")

	m.expect("PUT /config/:.__GLOBAL:", `{"compatibility":"FULL","normalize":true}`, "FULL")
	m.expect("PUT /contexts/.eu/config", `{"compatibility":"NONE"}`, "NONE")
	m.expect("GET /config/:.eu:b?defaultToGlobal=true", "", `{"normalize":true,"compatibilityLevel":"NONE"}`)
	m.expect("GET /config", "", "FULL")
	m.expect("PUT /mode/a", `{"mode":"READWRITE"}`, "READWRITE")
	m.expect("PUT /mode", `{"mode":"READONLY_OVERRIDE"}`, "READONLY")
	m.expect("DELETE /subjects/a", "", "42205")
}

func TestMetadataAliasesAndGroups(t *testing.T) {
	m := newMemory(t)
	major := func(n int) string { return fmt.Sprintf(`"metadata":{"properties":{"major":%d}}`, n) }
	m.expect("PUT /config/s", `{"compatibilityGroup":"major","overrideMetadata":{"sensitive":["x"]}}`, "major")
	m.register("s", schema(`"int"`, major(1)), `{"properties":{"major":"1"},"sensitive":["x"]}`)
	m.register("s", schema(`"string"`), "40901")
	m.register("s", schema(`"string"`, major(2)), `"version":2,`)
	m.register("s", schema(`"int"`), `"version":1,`)
	m.register("s", schema(`"int"`, major(3), `"version":4`), "next version")
	m.register("s", schema(`"int"`, major(3), `"version":3`), `"id":3,`)
	m.expect("PUT /config/other", `{"alias":"s"}`, `"alias":"s"`)
	m.expect("GET /subjects/other/metadata?key=major&value=2", "", `"subject":"s","version":2,`)
}

func TestLimitsHaveClearRefusals(t *testing.T) {
	m := newMemory(t)
	for _, subject := range []string{strings.Repeat("s", 1025), "a%00", "%ff", ":.eu:", ":.:%3A.eu:a", "__balsa_lineage"} {
		m.register(subject, schema(`"int"`), "42208")
	}
	m.register("s", `{"schema":{"type":"int"}}`, "must be a string")
	m.register("s", `{"references":[`+strings.Repeat("{},", store.MaxValues)+`{}]}`, "42209")
	m.register("s", schema(`"int"`, `"metadata":[]`), "42201")
	m.register("s", schema(`"int"`, `"schemaType":"XML"`), "42201")
	m.expect("PUT /config", `{"level":"FULL"}`, "42203")

	for i := range format.MaxImports + 1 {
		name := fmt.Sprint("R", i)
		m.foreign(schemaKey(name, 1), schema(record(name), fmt.Sprint(`"id":`, i+1), refers(1, fmt.Sprint("R", i+1))))
	}
	m.register("s", schema(`"int"`, refers(1, "R0")), "more than 1000")

	m.foreign(schemaKey("last", 1), schema(`"null"`, fmt.Sprint(`"id":`, store.MaxNumber)))
	m.register("s", schema(`"int"`), "highest ID")

	m.state.Bytes = store.MaxBytes
	m.register("s", schema(`"null"`), "limit of 256 MiB")
	m.register("last", schema(`"null"`), "guid")
	m.expect("DELETE /subjects/last", "", "[1]")
	m.expect("DELETE /subjects/last?permanent=true", "", "[1]")
	m.register(":.other:s", schema(`"null"`), "guid")
}

// Java's generated classes contain their schema with all referenced types inlined.
func TestAnInlinedAvroSchemaMatchesTheVersionWithReferences(t *testing.T) {
	m := newMemory(t)
	m.register("Customer", schema(record("Customer")), `"id":1,`)
	m.register("s", schema(record("Order", field("a", "Customer"), field("b", "Customer")), refers(1, "Customer")), `"id":2,`)
	inlined := record("Order", `{"name":"a","type":`+record("Customer")+`}`, field("b", "Customer"))
	m.expect("POST /subjects/s", schema(inlined), `"id":2,`)
	m.register("s", schema(inlined), `"version":1,"id":2,`)
	m.register("t", schema(inlined), `"id":3,`)
	m.expect("GET /schemas/ids/2/schema?format=resolved", "", inlined)
}

func TestNoPartOfAChangeIsIgnored(t *testing.T) {
	m := newMemory(t)
	m.register("s", schema(`"int"`), `"version":1,`)
	m.register("s", schema(`"int"`, `"version":5`), "next version")
	m.register("s", schema(`"int"`, `"schemaTagsToAdd":[{"tags":["PII"]}]`), "42201")
	m.expect("PUT /config/a", `{"alias":"s","compatibilityGroup":"g","compatibility":"FULL"}`, `"alias":"s"`)
	m.expect("PUT /config/a", `{"alias":""}`, `"compatibilityGroup":"g"`)
	m.expect("PUT /config/a", `{"compatibilityGroup":""}`, `{"compatibility":"FULL"}`)
}

func TestReservedIDsAreLeftToAnImport(t *testing.T) {
	m := newMemory(t)
	m.expect("PUT /balsa/highest-id", `{"id":50}`, `{"id":50}`)
	m.expect("PUT /balsa/highest-id", `{"id":7}`, `{"id":50}`)
	m.register("live", schema(`"int"`), `"id":51,`)
	m.expect("PUT /mode/old", `{"mode":"IMPORT"}`, "IMPORT")
	m.register("old", schema(`"long"`, `"id":50`), `"id":50,`)
}

func TestValidationFollowsAnAlias(t *testing.T) {
	m := newMemory(t)
	m.register("t-value", schema(`"int"`), `"id":1,`)
	m.register("target", schema(`"long"`), `"id":2,`)
	m.register("other", schema(`"float"`), `"id":3,`)
	m.expect("PUT /config/t-value", `{"alias":"target"}`, "target")
	for id, want := range map[int32]bool{1: true, 2: true, 3: false} {
		if registry.Known(m.state, frame.Ref{ID: id}, frame.Use{Topic: "t"}) != want {
			t.Errorf("ID %d: want valid = %t", id, want)
		}
	}
}

package console_test

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
)

func TestSubjectPages(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.shows("subjects", "No schema is registered yet", b.root+"/registry")
	b.createTopic("orders", 1)
	const name, referrer = ":.eu:orders-value", ":.eu:a/../b c%"
	first := b.register(name, object{"schema": orderV1})
	b.register(name, object{"schema": orderV2})
	b.register("orders-eu-value", object{"schema": `"int"`})
	b.register(referrer, object{
		"schema": `["null","Order"]`, "metadata": object{"properties": object{"owner": "billing"}},
		"references": []object{{"name": "Order", "subject": "orders-value", "version": 2}},
	})
	b.callRegistry("PUT", "/config/"+name, object{"compatibility": "FULL"}, nil)
	b.callRegistry("DELETE", "/subjects/"+name+"/versions/1", nil, nil)

	var s console.Subject
	b.get("subject?subject="+name, &s)
	if s.Compatibility != "FULL" || s.Mode != "READWRITE" || s.Selected.Text != orderV2 || len(s.Versions) != 2 ||
		!s.Versions[1].Deleted || !slices.Equal(s.Referrers, []console.VersionName{{Subject: referrer, Version: 1}}) {
		t.Errorf("%+v", s)
	}
	b.shows("subject?subject="+url.QueryEscape(referrer), "subject="+url.QueryEscape(name)+"&amp;version=2", "billing")
	b.shows("subjects?id="+first.GUID.String(), url.QueryEscape(name)+"&amp;version=1")
	b.shows("subjects?id=1", "orders-eu-value")
	b.shows("subject-diff?subject="+name, "5 lines added", "0 lines removed", "note")
	b.shows("subject-diff?from=2&to=1&subject="+name, "0 lines added", "5 lines removed")
	for _, page := range []string{"subject?subject=..", "subject?version=3&subject=" + name} {
		b.expect(page, b.send("GET", "/console/"+page, ""), http.StatusNotFound, "not found")
	}

	b.act("set-topic-setting", "", "topic", "orders", "name", config.ValueValidation, "value", "true")
	b.expect("plain text", b.try("produce", "topic", "orders", "value", "x"), http.StatusBadRequest, "requires registered")
	var topic console.TopicSubjects
	b.get("topic-subjects?topic=orders", &topic)
	if topic.Total != 1 || topic.Subjects[0].Subject != name ||
		*topic.Validation != (console.Validation{Value: "TopicNameStrategy"}) {
		t.Errorf("%+v, %+v", topic, topic.Validation)
	}
	b.callRegistry("DELETE", "/subjects/orders-eu-value", nil, nil)
	b.shows("subject?subject=orders-eu-value", ">deleted<")
}

func TestPagesOfALargeRegistry(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("_schemas", 1)
	const half = 50_000
	var records []*kgo.Record
	add := func(subject string, version int) {
		name := fmt.Sprintf(`"subject":%q,"version":%d`, subject, version)
		records = append(records, &kgo.Record{
			Key:   fmt.Appendf(nil, `{"keytype":"SCHEMA",%s,"magic":1}`, name),
			Value: fmt.Appendf(nil, `{%s,"id":%d,"schema":"\"int\""}`, name, len(records)+1),
		})
	}
	for i := range half {
		add(fmt.Sprintf("s%05d", i), 1)
		add("versioned", i+1)
	}
	b.write("_schemas", records...)
	testkit.Until(t, "the registry has read its topic", func() bool {
		return b.send("GET", "/registry/balsa/status", "").status == http.StatusOK
	})
	for query, want := range map[string]string{
		"page=401": "{401 1001 50001} s20000 50", "page=9999": "{1001 1001 50001} versioned 1",
		"q=S4999": "{1 1 10} s49990 10",
	} {
		var page console.Subjects
		b.get("subjects?"+query, &page)
		if got := fmt.Sprintf("%v %s %d", page.Paging, page.Subjects[0].Subject, len(page.Subjects)); got != want {
			t.Errorf("%s: %s, want %s", query, got, want)
		}
	}
	b.shows("subjects", "Another registry owns")
	b.shows("subject?subject=versioned&page=2", "Version 49980", "Page 2 of 2500")
	b.shows("subject-diff?subject=versioned&from=1", "the same text")
}

func TestRegistrationIsPreviewedAndChecked(t *testing.T) {
	t.Parallel()
	b := start(t)
	const subject = "a/b"
	register := func(action, schema string, more ...string) reply {
		return b.try(action, append([]string{"subject", subject, "schema", schema}, more...)...)
	}
	const preview, confirm = "register-schema?preview=true", "register-schema"
	b.expect("a preview", register(preview, `"int"`), http.StatusOK, "as the next version")
	b.expect("after it", b.send("GET", "/v1/console/subject?subject=a/b", ""), http.StatusNotFound, "")
	b.expect("an invalid schema", register(preview, `{"type":`), http.StatusUnprocessableEntity, "")
	b.expect("a bad reference", register(preview, `"int"`, "references", "a="), http.StatusBadRequest, "no subject")
	b.expect("the first version", register(confirm, `"int"`), http.StatusOK, "with the ID 1")
	b.expect("the second version", register(confirm, `"long"`), http.StatusOK, "with the ID 2")
	b.expect("the first one again", register(confirm, `"int"`), http.StatusOK, "already has this schema as version 1")
	b.expect("an incompatible one", register(confirm, `"boolean"`), http.StatusConflict, "not compatible")
}

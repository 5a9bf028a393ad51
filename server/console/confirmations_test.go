package console_test

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
)

// confirmationOf returns the form that the confirming button of a page sends, without its token.
func confirmationOf(t *testing.T, page reply) string {
	t.Helper()
	form := url.Values{"confirm": {"yes"}}
	for _, name := range []string{"request", "ticket", "pinned"} {
		found := regexp.MustCompile(`name="` + name + `" value="([^"]*)"`).FindStringSubmatch(page.body)
		if found == nil {
			t.Fatalf("the page has no field %s, want a confirmation page:\n%s", name, page.body)
		}
		form.Set(name, html.UnescapeString(found[1]))
	}
	return form.Encode()
}

// question is an open confirmation page.
type question struct {
	b    *testBroker
	path string
	reply
}

// ask submits the form of an action, which is given with its query.
func (b *testBroker) ask(action string) question {
	b.t.Helper()
	path := "/console/do/" + action
	return question{b, path, b.send("POST", path, "token="+hidden(b.t, b.send("GET", path, ""), "token"))}
}

// confirm returns the response, which may be another question.
func (q question) confirm() question {
	q.b.t.Helper()
	form := confirmationOf(q.b.t, q.reply) + "&token=" + hidden(q.b.t, q.reply, "token")
	return question{q.b, q.path, q.b.send("POST", q.path, form)}
}

func (b *testBroker) produceSome(topic string, count int) {
	b.t.Helper()
	for range count {
		b.act("produce", "was written", "topic", topic)
	}
}

func TestConfirmationDoesWhatItsPreviewShowed(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("orders", 1)
	b.produceSome("orders", 2)
	reset, empty := b.ask("reset-offsets?group=billing&to=end&topic=orders"), b.ask("empty-topic?topic=orders")
	b.produceSome("orders", 3)
	b.expect("the reset", reset.confirm().reply, http.StatusSeeOther, "")
	b.await("/v1/console/group?group=billing", `"lag":3`)
	b.expect("emptying", empty.confirm().reply, http.StatusSeeOther, "")
	if left := b.pages("topic=orders"); len(left) != 3 {
		t.Errorf("emptying the topic of 2 records has left %v, want the 3 later ones", left)
	}

	deletion := b.ask("delete-topic?topic=orders")
	b.act("delete-topic", "was deleted", "topic", "orders")
	b.createTopic("orders", 1)
	b.expect("deleting another topic of the same name", deletion.confirm().reply, http.StatusOK, "Nothing was changed")
}

func TestConfirmationAsksAgainIfMoreWouldBeDeleted(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.declare("jobs", object{})
	ready := 0
	publish := func() {
		b.act("publish", "was published", "key", "jobs")
		ready++
		b.await("/v1/console/queue?queue=jobs", fmt.Sprintf(`"messages_ready":%d`, ready))
	}
	publish()
	for action, want := range map[string]string{
		"purge-queue?queue=jobs": "Remove %d messages", "delete-queue?queue=jobs": "with %d messages",
		"set-policy?policy=p&pattern=jobs&definition=max-length=0": "up to %d messages at once",
	} {
		first := b.ask(action)
		publish()
		b.expect(action, first.confirm().reply, http.StatusOK, fmt.Sprintf(want, ready))
	}

	q := b.ask("purge-queue?queue=jobs")
	for range 2 {
		publish()
		q = q.confirm()
	}
	b.expect("the third question about a busy queue", q.reply, http.StatusOK, "keep arriving")
	publish()
	b.expect("its confirmation", q.confirm().reply, http.StatusSeeOther, "")
}

func TestConfirmationWorksOnce(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("orders", 1)
	q := b.ask("produce?topic=orders&value=x")
	var clicks sync.WaitGroup
	for range 3 {
		clicks.Go(func() { b.expect("a click", q.confirm().reply, http.StatusSeeOther, "") })
	}
	clicks.Wait()

	// A ticket is valid only for its own request.
	other := b.ask("produce?topic=orders&value=y")
	other.body = strings.Replace(other.body, hidden(t, other.reply, "request"), hidden(t, q.reply, "request"), 1)
	b.expect("an exchanged request", other.confirm().reply, http.StatusOK, "confirm again")
	if n := b.records("orders"); n != 1 {
		t.Errorf("the confirmations have written %d records, want 1", n)
	}
}

func TestPreviewWarnsOfWhatWouldBeLost(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("orders", 1)
	old := time.Now().Add(-time.Hour)
	b.write("orders", &kgo.Record{Timestamp: old}, &kgo.Record{Timestamp: old})
	b.act("set-topic-setting?preview=true", "older than 7 milliseconds: up to 2 records now",
		"topic", "orders", "name", "retention.ms", "value", "7")

	const fate = "each dead letter goes to the queue %DLQ%jobs"
	const missing = "exchange lost does not exist. Until that changes, " + fate
	b.act("declare-queue", missing, "queue", "jobs", "arguments", "x-dead-letter-exchange=lost")
	b.await("/console/queue?queue=jobs", missing)
	b.act("declare-exchange", "was declared", "exchange", "lost")
	b.act("delete-exchange?preview=true", "jobs dead-letters to this exchange. Without it, "+fate, "exchange", "lost")
}

func TestMistakeIsShownBesideItsField(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("orders", 1)
	for what, page := range map[string]reply{
		"a view":    b.send("GET", "/console/messages?topic=orders&partition=x1&contains=kept", ""),
		"an action": b.ask("produce?topic=orders&partition=x1&key=kept").reply,
	} {
		b.expect(what, page, http.StatusBadRequest, `value="kept"`)
		if !regexp.MustCompile(`value="x1"[^>]*>\s*<small class="wrong"`).MatchString(page.body) {
			t.Errorf("%s with a wrong partition shows\n%s\nwant the error beside that field", what, page.body)
		}
	}
}

func TestOldTimestampDoesNotHideItsPartition(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("orders", 2)
	began := time.Now().Add(-time.Minute)
	var records []*kgo.Record
	for i := range 120 {
		at := began.Add(time.Duration(i) * time.Millisecond)
		records = append(records, &kgo.Record{Topic: "orders", Partition: int32(i % 2), Timestamp: at})
	}
	cl := b.client()
	testkit.Must(t, cl.ProduceSync(t.Context(), records...).FirstErr())
	old := &kgo.Record{Topic: "orders", Partition: 1, Timestamp: began.Add(-time.Hour)}
	testkit.Must(t, cl.ProduceSync(t.Context(), old).FirstErr())
	if got, want := b.pages("topic=orders")[:3], []string{"1:60", "1:59", "0:59"}; !slices.Equal(got, want) {
		t.Errorf("the newest records are %v, want %v", got, want)
	}
}

func TestQueueMayBeNamedLikeAParentDirectory(t *testing.T) {
	t.Parallel()
	b := start(t)
	for _, name := range []string{".", ".."} {
		b.act("declare-queue", "was declared", "queue", name)
		var page console.Queue
		b.get("queue?queue="+name, &page)
		if page.Name != name {
			t.Errorf("the page of the queue %s shows %q", name, page.Name)
		}
	}
}

func TestPagesOfferOnlyWhatTheVisitorMayDo(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	b.createTopic("orders", 1)
	b.createTopic("salaries", 1)
	b.allow(kadm.NewACLs().Topics("orders"), kadm.OpRead)
	shop := b.login()
	const home = "/console/messages?topic=orders"
	b.expect("the first page", shop.send("GET", "/console/", ""), http.StatusFound, home)
	for _, path := range []string{home, "/console/topic?topic=orders", "/console/topics", "/console/queues"} {
		page := shop.send("GET", path, "")
		forbidden := regexp.MustCompile(`/console/(do/[a-z-]+|overview|operations|connections|policies|settings)`)
		if found := forbidden.FindString(page.body); page.status != http.StatusOK || found != "" {
			t.Errorf("%s has the status %d and offers %q, want no forbidden link", path, page.status, found)
		}
	}
	b.expect("a preview", shop.try("produce?preview=true", "topic", "orders"), http.StatusForbidden, "needs write")

	b.allow(kadm.NewACLs().Topics("orders"), kadm.OpWrite)
	b.allow(kadm.NewACLs().Clusters(), kadm.OpDescribe)
	b.expect("a writer's page", shop.send("GET", home, ""), http.StatusOK, "/console/do/produce")
	b.expect("the plan", shop.send("GET", "/console/plan?measure=0", ""), http.StatusOK, "cluster is unknown")
	b.expect("the moves", shop.send("GET", "/console/operations", ""), http.StatusOK, "it is unknown whether")
}

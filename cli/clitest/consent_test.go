package clitest

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// hesitantUser is a terminal at which something happens between the first question and its answer, which is yes. The
// answer to a second question is no.
type hesitantUser struct {
	meanwhile func()
	keys      io.Reader
}

func (*hesitantUser) IsTerminal() bool { return true }

func (u *hesitantUser) Read(p []byte) (int, error) {
	if u.keys == nil {
		u.meanwhile()
		u.keys = strings.NewReader("y\nn\n")
	}
	return u.keys.Read(p)
}

func TestAnswerCoversOnlyWhatTheQuestionShowed(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare jobs")
	c.must("topic create orders -p 1")
	c.feed("publish --queue jobs", "a\nb\n")
	publish := func() { c.feed("publish --queue jobs", "c\n") }
	recreate := func() {
		c.must("topic delete orders")
		c.must("topic create orders -p 1")
		c.feed("produce orders", "a\n")
	}
	c.feed("produce events", "a\nb\n")
	c.must("consume events --group readers --count 1")
	shorter := writeFile(t, "topics: [{name: orders, config: {retention.bytes: 1}}]")
	for _, step := range []struct {
		line      string
		meanwhile func()
		asksAgain string
	}{
		{"queue purge jobs", publish, "purged (3 messages)"},
		{"queue delete jobs", publish, "deleted (4 messages"},
		{"policy set short --pattern jobs max-length=1", publish, "up to 4 messages at once"},
		{"topic delete orders", recreate, "would be deleted (1 record)"},
		{"topic delete orders", recreate, "would be deleted (1 record)"},
		{"topic empty orders", recreate, "up to 1 record"},
		{"topic alter orders -c retention.bytes=1", func() { c.feed("produce orders", "b\n") }, "up to 2 records"},
		{"topic apply " + shorter, func() { c.feed("produce orders", "c\n") }, "up to 3 records"},
		{"group delete readers", func() { c.must("consume events --group readers") }, "would be deleted (1 offset)"},
	} {
		var screen fakeTerminal
		args := append(strings.Fields("balsa "+step.line), "--brokers", c.addr)
		cli.Run(t.Context(), args, &hesitantUser{meanwhile: step.meanwhile}, &screen, &screen)
		_, second, _ := strings.Cut(screen.String(), "the effect has changed")
		if !strings.Contains(second, step.asksAgain) || !strings.HasSuffix(second, "nothing was changed\n") {
			t.Errorf("%s printed\n%s\nwant a second question with %q", step.line, &screen, step.asksAgain)
		}
	}
	c.must("queue purge jobs --dry-run", "5 messages")
}

func TestDeletingAPolicyWarnsOfTheOneThatTakesOver(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare jobs")
	c.must("policy set keep --pattern jobs --priority 5 max-length=100")
	c.must("policy set short --pattern .* max-length=1")
	c.feed("publish --queue jobs", "a\nb\nc\n")
	const want = "policy short takes over, and its max-length can delete messages from jobs: up to 2 messages at once"
	for _, line := range []string{"policy delete keep --dry-run", "policy delete keep"} {
		var screen strings.Builder
		args := append(strings.Fields("balsa "+line), "--brokers", c.addr)
		cli.Run(t.Context(), args, strings.NewReader(""), &screen, &screen)
		if !strings.Contains(screen.String(), want) {
			t.Errorf("%s printed %q, want %q", line, &screen, want)
		}
	}
}

func TestLongerRetentionWarnsOfTheBackfillThatItDeletes(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create archive -p 1")
	old := &kgo.Record{Topic: "archive", Timestamp: time.Now().AddDate(0, 0, -30)}
	testkit.Must(t, c.client().ProduceSync(t.Context(), old).FirstErr())

	for retention, warns := range map[string]bool{"14d": true, "60d": false} {
		_, _, said := c.run("topic alter archive --dry-run -c retention.ms=" + retention)
		if strings.Contains(said, "up to 1 record now") != warns {
			t.Errorf("a retention of %s said %q; want a warning: %t", retention, said, warns)
		}
	}
	file := writeFile(t, "topics: [{name: archive, config: {retention.ms: 14d}}]")
	c.fails("topic apply "+file, base.ExitUsage, "backfilled records")
}

func TestImportAsksBeforeAPolicyDeletesMessages(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare jobs")
	c.feed("publish --queue jobs", "a\nb\nc\n")
	limit := func(length string) string {
		definition := `{"max-length": ` + length + `}`
		return writeFile(t, `{"policies": [{"name": "p", "pattern": "jobs", "definition": `+definition+`}]}`)
	}

	c.must("definitions import " + limit("3"))
	c.must("definitions import --dry-run "+limit("1"), "up to 2 messages from the queue jobs")
	c.fails("definitions import "+limit("1"), base.ExitUsage, "--yes")
	c.must("queue purge jobs --dry-run", "3 messages")
}

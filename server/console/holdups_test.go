package console_test

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/holdup"
)

func TestPagesShowWhatAnotherBrokerHoldsBack(t *testing.T) {
	t.Parallel()
	const name = "<script>jobs</script>"
	first := start(t)
	second := start(t, "node.id", "2", "balsa.join", first.server.GossipAddress())
	first.act("declare-queue", "was declared", "queue", name)
	first.act("declare-queue", "was declared", "queue", "healthy")
	second.server.Services().Node.Memory().Holdups.AddSource(func() []holdup.Entry {
		h := holdup.Holdup{VHost: "/", Queue: name, Reason: holdup.NotStored}
		return []holdup.Entry{{Holdup: h, Since: time.Now().Add(-time.Minute)}}
	})

	for _, path := range []string{"/console/overview", "/console/queue?queue=" + url.QueryEscape(name)} {
		first.await(path, "is held back on broker 2")
		page := first.send("GET", path, "").body
		if !strings.Contains(page, "cannot commit") || strings.Contains(page, name) {
			t.Errorf("%s is %s, want the reason and an escaped name", path, page)
		}
	}
	if page := first.send("GET", "/console/queue?queue=healthy", "").body; strings.Contains(page, "held back") {
		t.Errorf("the page of another queue is %s, want no holdup", page)
	}
}

package console_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/server/console"
)

func TestLinkSurvivesItsOwnFormAndKeepsItsPassword(t *testing.T) {
	t.Parallel()
	b := start(t)
	upstream := []string{"kind", "upstream", "link", "east", "definition"}
	b.expect("a password in the definition", b.try("set-link", append(upstream, "uri=amqp://app:secret@old")...),
		http.StatusBadRequest, "leave the password out")

	// No policy selects the upstream, so nothing dials it.
	b.act("set-link", "Set the upstream east",
		append(upstream, "uri=amqp://app@old\nmax-hops=2", "source-password", "a $1/b")...)
	var list console.Links
	b.get("links", &list)
	lines := list.Definitions[0].Lines()
	if lines != "max-hops=2\nuri=amqp://app:(hidden)@old" {
		t.Fatalf("the form would have %q", lines)
	}
	b.act("set-link", "", append(upstream, strings.Replace(lines, "2", "3", 1))...)

	key := meta.ParameterKey{Component: meta.UpstreamComponent, VHost: "/", Name: "east"}
	state, _ := b.server.Services().Node.Image().Parameters.LinkState(key)
	if state.Passwords["amqp://app@old:5672"] != "a $1/b" {
		t.Errorf("the upstream has the passwords %v", state.Passwords)
	}
}

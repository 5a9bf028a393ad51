package amqp

import (
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/auth/authtest"
)

// A transaction publishes at its commit, so the rights of that moment count. If one message is refused, none is published.
func TestCommitChecksRightsAgain(t *testing.T) {
	var rights authtest.Rights
	_, m, address := startWith(t, rights.Guard(t))
	conn := dial(t, address)
	declare(t, open(t, conn), "mine")
	for _, c := range []struct {
		exchange, key string
		headers       client.Table
		refused       string
	}{
		{"", "lost", nil, "queue 'lost'"},
		{"", "mine", client.Table{"BCC": []any{"lost"}}, "queue 'lost'"},
		{"lost", "mine", nil, "exchange 'lost'"},
	} {
		rights.Only(t, "write topic mine", "write topic lost")
		ch := open(t, conn)
		if err := ch.Tx(); err != nil {
			t.Fatal(err)
		}
		publish(t, ch, "mine", "first")
		if err := ch.PublishWithContext(t.Context(), c.exchange, c.key, false, false, client.Publishing{Headers: c.headers}); err != nil {
			t.Fatal(err)
		}
		if err := ch.Qos(1, 0, false); err != nil { // the broker has both messages now
			t.Fatal(err)
		}
		rights.Only(t, "write topic mine")
		if err := ch.TxCommit(); err == nil || !strings.Contains(err.Error(), "access to "+c.refused) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := len(m.queues["mine"].ready); n > 0 {
		t.Errorf("%d messages were published", n)
	}
}

// withShop has the virtual host shop, too.
type withShop struct{ *memory }

func (h withShop) CheckVHost(name string) error {
	if name == "shop" {
		return nil
	}
	return h.memory.CheckVHost(name)
}

// A user without a right in a virtual host gets the same answer whether it exists or not.
func TestVirtualHostsAreHidden(t *testing.T) {
	var rights authtest.Rights
	s, err := New(Options{Queues: withShop{newMemory()}, Guard: rights.Guard(t)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close(t.Context()) }()
	answer := func(vhost string) string {
		c := &conn{s: s}
		c.identity.Principal = "User:ANONYMOUS"
		if err := c.enter(vhost); err != nil {
			return strings.ReplaceAll(err.Error(), vhost, "V")
		}
		return "open"
	}
	const refused, missing = "access to vhost 'V' refused for user 'ANONYMOUS'", "vhost V not found"
	for _, c := range []struct {
		rights     []string
		shop, none string
	}{
		{nil, refused, refused},
		{[]string{"read topic orders", "read topic shopping.*", "read group shop.*"}, refused, refused},
		{[]string{"read topic shop.orders"}, "open", refused},
		{[]string{"create topic shop.a*"}, "open", refused},
		{[]string{"write topic sh*", "write topic none.*"}, "open", missing},
		{[]string{"read topic *"}, "open", missing},
		{[]string{"describe cluster kafka-cluster"}, "open", missing},
		{[]string{"create cluster kafka-cluster"}, "open", missing},
	} {
		rights.Only(t, c.rights...)
		if shop, none, root := answer("shop"), answer("none"), answer("/"); shop != c.shop || none != c.none || root != "open" {
			t.Errorf("with %v: %q, %q, %q", c.rights, shop, none, root)
		}
	}
}

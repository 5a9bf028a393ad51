package amqpconn

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/auth/authtest"
)

// A virtual host is a prefix of names.
func TestVirtualHostIsAPrefix(t *testing.T) {
	var rights authtest.Rights
	rights.Only(t, "read topic shop.*")
	s := &Server{o: Options{Guard: rights.Guard(t)}}
	for vhost, allowed := range map[string]bool{"shop": true, "/": false, "other": false} {
		c := &Conn{s: s, VHost: vhost}
		c.Identity.Principal = "User:ANONYMOUS"
		if err := c.Allowed("basic.consume", auth.OnQueue(kmsg.ACLOperationRead, vhost, "orders")); (err == nil) != allowed {
			t.Errorf("in %s: %v", vhost, err)
		}
	}
}

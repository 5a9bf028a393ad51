package gateway_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/auth/authtest"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/gateway/gatewaytest"
)

func TestRuleEndsAtItsVirtualHost(t *testing.T) {
	var rights authtest.Rights
	rights.Only(t, "read vhost shop")
	g := gatewaytest.New(gateway.Options{Guard: rights.Guard(t)})
	s := g.Open(gateway.Client{FrontEnd: gateway.AMQP, Identity: auth.Identity{Principal: auth.Anonymous}})
	defer s.Close()

	for vhost, allowed := range map[string]bool{"shop": true, "/": false, "shop.eu": false} {
		err := s.Authorize("basic.consume", auth.OnQueue(kmsg.ACLOperationRead, vhost, "orders"))
		if (err == nil) != allowed {
			t.Errorf("reading orders in %s: %v, want allowed = %v", vhost, err, allowed)
		}
	}
}

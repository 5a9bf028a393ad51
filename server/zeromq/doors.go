package zeromq

import (
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/hostaddr"
)

// This file decides what a port asks of its peers.

// requiresLogin reports whether a peer needs an identity. It is too slow to be called for each message.
func requiresLogin(img *meta.Image, b *config.Broker) bool {
	return b.Secured() || img.Security().Logins == meta.LoginsRequired
}

// allowsCleartext reports whether the operator has agreed that passwords cross the network in clear text: for this
// endpoint, or by offering PLAIN without TLS on a listener. A cluster below ClosedLevel has no CURVE to use instead.
func allowsCleartext(img *meta.Image, b *config.Broker, endpointAllows bool) bool {
	if endpointAllows || img.NeedsCurveLevel() != nil {
		return true
	}
	return slices.ContainsFunc(b.ClientListeners(), func(l config.Listener) bool {
		encrypted, sasl := b.Protocol(l.Name)
		return sasl && !encrypted && !hostaddr.IsLoopback(l.Address) && slices.Contains(b.Mechanisms(l.Name), "PLAIN")
	})
}

// Door is a ZeroMQ port that other machines can use without CURVE.
type Door struct {
	Endpoint string // the port, as `balsa zeromq` names it
	Topic    string
	// Anonymous is set if a peer needs no credential. Otherwise it can send a password in clear text.
	Anonymous bool
	Says      string // such as "the ZeroMQ port 5557 accepts passwords in clear text"
	Remedy    string
}

// Doors lists such ports of a broker with these settings, ordered by endpoint.
func Doors(img *meta.Image, b *config.Broker) (doors []Door) {
	login := requiresLogin(img, b)
	for t := range img.Topics() {
		for _, e := range config.EndpointsOf(t.Configs) {
			address, err := b.ZeroMQAddress(e)
			if err != nil || e.Dials() || hostaddr.IsLoopback(address) {
				continue
			}

			d := Door{Endpoint: e.Name(), Topic: t.Name, Anonymous: !login || e.User != ""}
			rebind := "give its peers CURVE keys, and repeat `balsa zeromq bind " + e.Name() + "` without "
			switch {
			case !login:
				d.Says, d.Remedy = "needs no login", "require logins in the cluster"
			case e.User != "":
				d.Says, d.Remedy = fmt.Sprintf("lets anybody act as user %q", e.User), rebind+"--as"
			case e.Cleartext:
				d.Says, d.Remedy = "accepts passwords in clear text", rebind+"--cleartext"
			case allowsCleartext(img, b, false):
				d.Says = "accepts passwords in clear text"
				d.Remedy = "raise the feature level, give its peers CURVE keys, and offer PLAIN only with TLS"
			default:
				continue
			}
			d.Says = "the ZeroMQ port " + e.Name() + " " + d.Says
			doors = append(doors, d)
		}
	}
	slices.SortFunc(doors, func(a, b Door) int { return strings.Compare(a.Endpoint, b.Endpoint) })
	return doors
}

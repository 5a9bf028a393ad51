package gateway

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/quota"
	"github.com/balsa-broker/balsa/service/usage"
)

// Client describes a client whose authentication has ended.
type Client struct {
	FrontEnd FrontEnd
	Identity auth.Identity
	// Login is the user name that the client has sent, in protocols that always have one. It may be unverified.
	Login string
	// Connection and Label describe the client in message traces. The default label is its client ID.
	Connection, Label string
	// Owner identifies the connection as the owner of exclusive queues.
	Owner string
	// StoreIn, if set, names the queue that stores all published messages, whatever their exchange and routing key are.
	StoreIn string
	// Input is the memory account of the goroutine that reads the client's socket. It may be nil.
	Input Input
	// Probe, if set, is called every few seconds while that goroutine waits for memory. It must not block, and should
	// end the connection if the client has left.
	Probe func()
	// Revoked must be set if the client has logged in, and must end the connection. It is called when the credential
	// of Identity is no longer valid, and must not block. The listener does the same for a client's certificate.
	Revoked func(reason error)
	// Draining, if set, is closed when the broker begins to close a connection whose client cannot send its messages
	// again. Quotas are then still charged, but pause nothing. The front end must limit how long that lasts.
	Draining <-chan struct{}
}

// Session is one client's access to messages. Its methods may be called concurrently, unless they say otherwise.
type Session struct {
	g      *Gateway
	client Client
	traits traits
	space  Space // of the client's home

	team     *usage.Team // of the home, or of the virtual host given to Connect
	presence presence

	clientID           string
	produced, consumed *rateAccount
	administers        bool // see Administer
	dryRun             bool // see DryRun

	paced    atomic.Bool // the front end calls Received
	writes   atomic.Bool // the client has tried to write
	unstored *unstored   // shared with the results of ForGroup
	groups   groupSessions
	forget   func() // ends the watch of the client's credential, or is nil
}

// Open returns the session of a client. The caller must close it.
func (g *Gateway) Open(c Client) *Session {
	traits, known := frontEnds[c.FrontEnd]
	if !known {
		panic(fmt.Sprintf("gateway: the front end %q is not listed", c.FrontEnd))
	}

	s := &Session{g: g, client: c, traits: traits, unstored: new(unstored)}
	s.space = g.SpaceOf(c.Identity.Home())
	s.team = g.o.Usage.Team(s.space.VHost())
	s.SetClientID("")
	if c.Revoked != nil {
		s.forget = g.o.Guard.Watch(c.Identity, c.Revoked)
	}
	return s
}

// Close ends the session, and must be called only once. Messages that it has accepted are still stored and confirmed.
func (s *Session) Close() {
	s.presence.end()
	if s.forget != nil {
		s.forget()
	}
}

// SetClientID sets the name that the client has given itself, which selects its quotas and appears in message traces.
// It must not overlap with other calls.
func (s *Session) SetClientID(id string) {
	s.clientID = id
	s.produced = s.newRateAccount(meta.QuotaProducerRate, usage.Produced)
	s.consumed = s.newRateAccount(meta.QuotaConsumerRate, usage.Consumed)
}

func (s *Session) quotaClient() quota.Client {
	return quota.Client{Principal: s.client.Identity.Principal, ID: s.clientID}
}

// User returns the name under which the client is listed and limited. An authenticated client, such as one with a
// certificate, has its verified name, whatever its login says.
func (s *Session) User() string {
	if id := s.client.Identity; id.IsAnonymous() || id.Operator {
		return cmp.Or(s.space.Name(s.client.Login), s.principalName())
	}
	return s.principalName()
}

func (s *Session) principalName() string {
	return strings.TrimPrefix(s.client.Identity.Principal, "User:")
}

// AwaitLease waits until the broker's metadata is as current as this client's requests need (rule Q9). It fails with
// refusal.ErrIsolated if the broker is cut off from the cluster.
func (s *Session) AwaitLease(ctx context.Context) error {
	if s.traits.namesPartitions {
		return s.awaitPermissions(ctx)
	}
	return s.g.o.Lease(ctx)
}

// awaitPermissions is AwaitLease for a request that routes nothing. Super users are exempt, so that an operator can
// examine a broker that is cut off.
func (s *Session) awaitPermissions(ctx context.Context) error {
	if !s.g.o.Guard.NeedsLease(s.client.Identity) {
		return nil
	}
	return s.g.o.Lease(ctx)
}

// Authorize refuses a request unless the client has all the permissions. The request's name is for the log of denials.
// The methods that reach messages call it themselves.
func (s *Session) Authorize(request string, rights ...auth.Right) error {
	if missing, ok := s.g.o.Guard.Authorize(s.client.Identity, request, rights...); !ok {
		return s.denied(missing)
	}
	return nil
}

// Denial is the cause of a refusal for a missing permission.
type Denial struct {
	User       string
	Missing    auth.Right
	Suspension error // set if the reason is that the user's team is suspended
}

func (d *Denial) Error() string {
	if d.Suspension != nil {
		return d.Suspension.Error()
	}
	return fmt.Sprintf("user %q lacks the permission %s (see balsa acl explain)", d.User, d.Missing.Describe())
}

func (s *Session) denied(missing auth.Right) error {
	id := s.client.Identity
	denial := &Denial{User: id.LocalName(), Missing: missing, Suspension: s.g.o.Guard.CheckSuspension(id)}
	return refusal.Wrap(refusal.Denied, denial)
}

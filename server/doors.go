package server

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/server/zeromq"
	"github.com/balsa-broker/balsa/service/auth"
)

// doors implements admin.Doors.
type doors struct{ s *Server }

// Open implements admin.Doors.
func (d doors) Open() (open []string) {
	b := d.s.config()
	for _, l := range b.ClientListeners() {
		if b.IsOpen(l) {
			open = append(open, fmt.Sprintf("the listener %s at %s admits clients without a login", l.Name, l.Address))
		}
	}
	if _, login := b.HTTPSecurity(); !login {
		for _, address := range []string{b.HTTPListen(), b.SchemaListen()} {
			if address != "" {
				open = append(open, fmt.Sprintf("HTTP at %s answers without a login", address))
			}
		}
	}

	if node := d.s.node.Load(); node != nil && node.Security(b.NodeID()).Cluster != api.SecurityRequire {
		open = append(open, fmt.Sprintf("the cluster port %s admits any broker", b.ClusterListen()))
	}
	for _, door := range zeromq.Doors(d.s.image(), b) {
		open = append(open, door.Says+" (to close it, "+door.Remedy+")")
	}
	if denies, _ := b.Authorizer(); !denies {
		open = append(open, "a user whom no allow rule names may do everything that no rule denies")
	}
	return open
}

// Status implements admin.Doors.
func (d doors) Status(caller auth.Identity) (*api.Closure, error) {
	node := d.s.node.Load()
	if node == nil {
		return nil, errStarting
	}
	b, img := d.s.config(), node.Image()
	state := img.Security()
	status := &api.Closure{
		Broker: b.NodeID(), Closed: state.Closed, Logins: string(state.Logins), OwnLogin: b.HasOwnLogin(),
		Doors: d.Open(), BrokersClosed: node.Security(b.NodeID()).Cluster == api.SecurityRequire,
		Caller: strings.TrimPrefix(caller.Principal, "User:"),
		CallerStays: caller.Principal != auth.Anonymous &&
			d.s.guard.Explain(caller, auth.OnCluster(kmsg.ACLOperationAlter)).Allowed,
	}
	if err := canClose(img); err != nil {
		status.Refusal = err.Error()
	}
	for _, registered := range img.Brokers {
		status.Brokers = append(status.Brokers, registered.ID)
	}
	slices.Sort(status.Brokers)

	// Find the clients that closing would disconnect, and the users that are connected.
	anonymous := d.s.listener.Anonymous()
	users := map[string]bool{}
	for _, c := range clients(d).Connections() {
		switch {
		case c.Client == api.ClosingClientID:
		case anonymous[c.Name], c.Protocol == api.ProtocolZeroMQ && "User:"+c.User == auth.Anonymous:
			status.Anonymous = append(status.Anonymous, fmt.Sprintf("%s (%s)", c.Peer, c.Protocol))
		case c.User != "" && "User:"+c.User != auth.Anonymous:
			users[c.User] = true
		}
	}

	// Users without rules lose their access once the cluster denies by default.
	if denies, _ := b.Authorizer(); denies {
		return status, nil
	}
	if img.Users != nil {
		for name := range img.Users.ByName.Keys() {
			users[name] = true
		}
	}
	for name := range users {
		if !d.s.guard.IsProvidedFor(auth.Identity{Principal: "User:" + name}) {
			status.WithoutRules = append(status.WithoutRules, name)
		}
	}
	slices.Sort(status.WithoutRules)
	return status, nil
}

func canClose(img *meta.Image) error {
	return img.NeedsLevel(meta.ClosedLevel, "The commands that close a cluster")
}

// Change implements admin.Doors.
func (d doors) Change(ctx context.Context, request api.ClosureChange) error {
	node := d.s.node.Load()
	if node == nil {
		return errStarting
	}
	if request.Action == api.OpenCluster {
		return node.Admin.ChangeSecurity(ctx, func(s *meta.Security) { *s = s.Opened() })
	}
	if err := canClose(node.Image()); err != nil {
		return err
	}

	// The administrator comes first, so that somebody can still log in.
	if request.Administrator != "" {
		if err := node.Admin.AppointAdministrator(ctx, request.Administrator); err != nil {
			return err
		}
	}
	return node.Admin.ChangeSecurity(ctx, func(s *meta.Security) {
		switch {
		case request.Action == api.CloseCluster:
			s.Closed, s.DenyByDefault = true, true
			s.Logins = meta.LoginsRequired
		case s.Logins != meta.LoginsRequired:
			s.Logins = meta.LoginsOffered
		}
	})
}

// closureChanged disconnects the clients that the cluster no longer admits.
func (s *Server) closureChanged(c config.Closure) {
	if c.Logins == config.Required {
		s.listener.CloseAnonymous()
	}
}

package schema

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/schema/registry"
)

// teamIdleTime is how long a broker follows the registry of a team that does not use it.
const teamIdleTime = time.Minute

// in returns the registry of a virtual host, or nil if that does not exist. The empty name is the default one.
//
// A later virtual host of the same name may get the same instance. Its topic has another ID, so the Follower never
// returns the view of the earlier one.
func (s *Service) in(vhost string) *instance {
	if vhost == "" || vhost == meta.DefaultVHost {
		return s.root
	}
	if !s.o.Node.Image().HasVHost(vhost) {
		return nil
	}
	if in, ok := s.teams.Load(vhost); ok {
		return in.(*instance)
	}

	s.changing.Lock()
	defer s.changing.Unlock()
	if in, ok := s.teams.Load(vhost); ok {
		return in.(*instance)
	}

	// Forget the deleted teams. Each is stopped before it can have a successor, because a topic has one Writer (rule
	// G1).
	img := s.o.Node.Image()
	for in := range s.instances {
		if !img.HasVHost(in.vhost) {
			in.stop()
			s.teams.Delete(in.vhost)
		}
	}
	in := s.newInstance(vhost, teamIdleTime)
	s.teams.Store(vhost, in)
	return in
}

// instances yields the registries that have been used.
func (s *Service) instances(yield func(*instance) bool) {
	if yield(s.root) {
		s.teams.Range(func(_, in any) bool { return yield(in.(*instance)) })
	}
}

// cutPrefix removes the segments /KIND/NAME from the start of the call's path, and returns NAME or "".
func (c *call) cutPrefix(kind string) (string, error) {
	rest, ok := strings.CutPrefix(strings.TrimLeft(c.Path, "/"), kind+"/")
	if !ok {
		return "", nil
	}
	escaped, rest, _ := strings.Cut(rest, "/")
	name, err := url.PathUnescape(escaped)
	if err != nil || name == "" {
		return "", registry.Code(http.StatusBadRequest).Errorf("The path has no valid name after /%s/.", kind)
	}
	c.Path = "/" + rest
	return name, nil
}

// address removes the prefixes that select a registry from the call's path. The default is the client's home.
func (c *call) address() error {
	vhost, err := c.cutPrefix("vhosts")
	if err != nil {
		return err
	}
	if vhost = cmp.Or(vhost, c.Client.Home()); vhost != meta.DefaultVHost {
		c.VHost = vhost
	}
	c.share, err = c.cutPrefix("shares")
	return err
}

// enter returns the registry of a call, unless its client has no permission in that virtual host.
func (s *Service) enter(ctx context.Context, c *call) (*instance, error) {
	vhost, guard := cmp.Or(c.VHost, meta.DefaultVHost), s.o.Guard
	if vhost == meta.DefaultVHost && !c.Client.IsMember() {
		return s.root, nil
	}

	// The permission comes first, so that strangers do not learn which teams exist.
	if !guard.MayEnter(c.Client, vhost) {
		if _, ok := guard.Authorize(c.Client, c.route(), auth.OnVHost(kmsg.ACLOperationDescribe, vhost)); !ok {
			return nil, registry.Forbidden.Errorf("%s has no access to the registry of vhost '%.300s'",
				c.Client.LocalName(), vhost)
		}
	}

	if in := s.in(vhost); in != nil {
		return in, nil
	}
	if err := s.o.Node.Lease.AwaitLease(ctx); err != nil {
		return nil, err
	}
	if in := s.in(vhost); in != nil {
		return in, nil
	}
	return nil, registry.Code(http.StatusNotFound).Errorf("There is no vhost '%.300s'.", vhost)
}

package serde

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// Each team has a registry with its own IDs. Its members reach it at the usual path, and other clients below /vhosts.
// Decoders and encoders choose it themselves for a topic that they get under a qualified name, such as @shop@orders.

type vhostKey struct{}

// forTopic returns the context for the requests about a topic, with the topic's virtual host and plain name.
func forTopic(ctx context.Context, topic string) (_ context.Context, vhost, name string) {
	vhost, name = meta.SplitQualified(topic)
	if vhost != meta.DefaultVHost {
		ctx = context.WithValue(ctx, vhostKey{}, vhost)
	}
	return ctx, vhost, name
}

// StaysInCluster reports whether a queue of a team uses the cluster's registry: that has a subject for the queue's
// former name, and the team's registry has none. The client must address the cluster's registry.
func StaysInCluster(ctx context.Context, client *sr.Client, queue meta.QueueName) (bool, error) {
	hasSubject := func(stored string) (bool, error) {
		ctx, _, name := forTopic(ctx, stored)
		subjects, err := client.Subjects(sr.WithParams(ctx, sr.SubjectPrefix(name+"-")))
		return slices.Contains(subjects, name+"-value") || slices.Contains(subjects, name+"-key"), err
	}

	if inTeam, err := hasSubject(meta.Qualify(queue.VHost, queue.Name)); inTeam || err != nil {
		return false, err
	}
	return hasSubject(queue.Resource())
}

// InVHost returns a transport that sends the requests for the registry to that of a virtual host. The function vhost
// is called for each request. If it returns the default virtual host, the broker chooses the client's home.
func InVHost(next http.RoundTripper, vhost func() (string, error)) http.RoundTripper {
	return inVHost{next, func(*http.Request) (string, error) { return vhost() }}
}

// vhostOfTopic returns the virtual host that forTopic has chosen for a request, or "".
func vhostOfTopic(r *http.Request) (string, error) {
	vhost, _ := r.Context().Value(vhostKey{}).(string)
	return vhost, nil
}

type inVHost struct {
	next  http.RoundTripper
	vhost func(*http.Request) (string, error)
}

func (t inVHost) RoundTrip(r *http.Request) (*http.Response, error) {
	vhost, err := t.vhost(r)
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	redirect(r.URL, vhost)
	return t.next.RoundTrip(r)
}

// redirect moves a URL of the registry to that of a virtual host, unless it already names one.
func redirect(u *url.URL, vhost string) {
	rest, isRegistry := strings.CutPrefix(u.EscapedPath(), api.RegistryPath)
	if !isRegistry || vhost == "" || vhost == meta.DefaultVHost || strings.HasPrefix(rest, "/vhosts/") {
		return
	}
	u.RawPath = api.RegistryPathOf(vhost) + rest
	u.Path, _ = url.PathUnescape(u.RawPath) // Both parts are validly escaped.
}

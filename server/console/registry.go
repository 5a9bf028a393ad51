package console

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

const (
	// registryTime bounds one request to the registry, including its retries.
	registryTime = 4 * time.Second
	// maxSchemaVisits limits the visits that hold parsed schemas or long lists of subjects.
	maxSchemaVisits = 2
	// schemaWait is longer than a search, so that a visit outwaits the one before it.
	schemaWait = readTime + time.Second
)

var errSchemasBusy = &statusError{http.StatusServiceUnavailable, "the console is busy with other schemas; try again"}

// schemaGate bounds the memory that all visitors together use for schemas.
type schemaGate struct {
	places chan struct{} // a semaphore that a visit holds from its first conversion to its end
	turn   chan struct{} // held during one conversion, which can need 150 MiB
}

func newSchemaGate() schemaGate {
	return schemaGate{places: make(chan struct{}, maxSchemaVisits), turn: make(chan struct{}, 1)}
}

func enterGate(ctx context.Context, semaphore chan<- struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	default: // Only a caller that has to wait pays for a timer.
	}
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
	case <-time.After(schemaWait):
	}
	return errSchemasBusy
}

// takePlace admits the visit to work on schemas until its view or action ends.
func (v *visit) takePlace() (err error) {
	if !v.hasPlace {
		err = enterGate(v.ctx, v.c.schemas.places)
		v.hasPlace = err == nil
	}
	return err
}

func (v *visit) leavePlace() {
	if v.hasPlace {
		v.hasPlace = false
		<-v.c.schemas.places
	}
}

// convert calls f while no other visit parses, decodes, encodes or compares.
func (v *visit) convert(f func() error) error {
	if err := v.takePlace(); err != nil {
		return err
	}
	if err := enterGate(v.ctx, v.c.schemas.turn); err != nil {
		return err
	}
	defer func() { <-v.c.schemas.turn }()
	return f()
}

// schemaTopic returns the name with which decoders and encoders find the registry and the subjects of a topic, and
// whether that registry has a topic.
func (v *visit) schemaTopic(topic string) (name string, hasRegistry bool) {
	img, home := v.c.o.Node().Image(), v.id.Home()
	exists := func(vhost string) bool { return img.Topic(meta.Qualify(vhost, v.c.o.Config().SchemaTopic())) != nil }

	// A member may have given the topic's plain name.
	t := img.Topic(topic)
	if _, visible := img.LocalTopicName(home, topic); !visible {
		t = img.Topic(img.StoredTopicName(home, topic))
	}
	switch {
	case t == nil:
		return topic, exists(home)
	case home != meta.DefaultVHost: // The team's registry also answers for the topics that it has taken.
		name, _ = img.LocalTopicName(home, t.Name)
		return name, exists(t.VHost())
	case t.Queue != nil && (!exists(t.VHost()) || v.staysInCluster(t.Queue)):
		return topic, exists(home)
	}
	name, _ = img.LocalTopicName(t.VHost(), t.Name)
	return meta.Qualify(t.VHost(), name), exists(t.VHost())
}

// staysInCluster is serde.StaysInCluster. After an error, the lookup of a schema fails too, and reports it.
func (v *visit) staysInCluster(q *meta.Queue) bool {
	if q.VHost == meta.DefaultVHost {
		return true
	}
	stays, _ := serde.StaysInCluster(v.ctx, v.registry(), q.Key())
	return stays
}

// registry returns a client with the visitor's identity. The registry cannot see that a tunneled request comes from a
// browser, so only actions and the views that set view.records may use it.
func (v *visit) registry() *sr.Client {
	tunnel := v.adm.API()
	return serde.NewClient(tunnel.Transport, tunnel.Root+api.RegistryPath, registryTime)
}

// askRegistry reads the response to a GET into out. The path is given as its unescaped segments.
func (v *visit) askRegistry(out any, query url.Values, segments ...string) error {
	return v.registry().Do(sr.WithParams(v.ctx, sr.RawParams(query)), http.MethodGet, registryPath(segments), nil, out)
}

func registryPath(segments []string) string {
	var path strings.Builder
	for _, s := range segments {
		// The client would resolve a subject that is called "..".
		path.WriteString("/" + strings.ReplaceAll(url.PathEscape(s), ".", "%2E"))
	}
	return path.String()
}

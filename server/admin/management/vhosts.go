package management

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/auth"
)

// noDefaultType is RabbitMQ's default_queue_type for a virtual host that has none of its own.
const noDefaultType = "undefined"

// vhostProperties are the properties of a virtual host in a request. Omitted fields stay unchanged.
type vhostProperties struct {
	Description      *string `json:"description"`
	Tags             *tags   `json:"tags"`
	DefaultQueueType *string `json:"default_queue_type"`
	Protected        *flag   `json:"protected_from_deletion"`
}

func (p *vhostProperties) applyTo(s *meta.VHostSettings) {
	if p.Description != nil {
		s.Description = *p.Description
	}
	if p.Tags != nil {
		s.Tags = *p.Tags
	}
	if p.DefaultQueueType != nil {
		s.DefaultQueueType = *p.DefaultQueueType
	}
	if p.Protected != nil {
		s.Protected = bool(*p.Protected)
	}
}

// virtualHost is a virtual host as it appears in a PUT and in a definitions file. A definitions file nests the
// properties in Metadata.
type virtualHost struct {
	vhostProperties
	Name     string          `json:"name"`
	Metadata json.RawMessage `json:"metadata"`
	Limits   fields          `json:"limits"`
	Tracing  flag            `json:"tracing"` // accepted, but has no effect
}

// settings returns the properties that the virtual host has after the request.
func (v *virtualHost) settings(img *meta.Image) (meta.VHostSettings, error) {
	s := img.VHostSettings(v.Name)
	var nested vhostProperties
	if v.Metadata != nil {
		if err := decodeObject(v.Metadata, &nested); err != nil {
			return s, badRequest("metadata: " + err.Error())
		}
	}
	v.applyTo(&s)
	nested.applyTo(&s)
	switch s.DefaultQueueType {
	case "classic", "quorum", "stream":
	case "", noDefaultType:
		s.DefaultQueueType = ""
	default:
		return s, badRequest("default_queue_type must be classic, quorum or stream")
	}
	return s, nil
}

func settingsParameter(vhost string, s meta.VHostSettings) meta.Parameter {
	return parameter(meta.ParameterKey{Component: meta.VHostMetadata, VHost: vhost}, s)
}

// setVHost creates a virtual host or changes its properties.
func (a *handlers) setVHost(r *http.Request, v *virtualHost) error {
	img := a.Node.Image()
	settings, err := v.settings(img)
	if err != nil {
		return err
	}
	parameters, err := vhostLimits.parameters(v.Name, v.Limits)
	if err != nil {
		return err
	}
	if err := a.createVHost(r, v.Name); err != nil {
		return err
	}
	parameters = append(parameters, settingsParameter(v.Name, settings))
	return a.setParameters(r.Context(), parameters...)
}

// vhostDefinition describes a virtual host without its state.
func vhostDefinition(img *meta.Image, name string) object {
	s := img.VHostSettings(name)
	metadata := object{
		"description": lazy(func() any { return img.VHostSettings(name).Description }),
		"tags":        append([]string{}, s.Tags...), "default_queue_type": cmp.Or(s.DefaultQueueType, noDefaultType),
		"protected_from_deletion": s.Protected,
	}
	o := maps.Clone(metadata)
	o["name"], o["metadata"] = name, metadata
	return o
}

func (a *handlers) describeVHost(name string, reports reportsByTopic) object {
	img := a.Node.Image()
	var all queueTotals
	for t := range img.Queues() {
		if t.Queue.VHost == name {
			all.add(reports.of(t))
		}
	}
	states := object{}
	for _, b := range a.brokers() {
		states[nodeName(b.ID)] = "nodedown"
		if a.isRunning(b.ID) {
			states[nodeName(b.ID)] = "running"
		}
	}
	o := vhostDefinition(img, name)
	o["tracing"], o["cluster_state"], o["message_stats"] = false, states, messageStats(all.total, all.perSecond)
	maps.Copy(o, all.counts())
	if auth.IsSuspended(img, name) {
		o["suspended"] = true
	}
	return o
}

func (a *handlers) listVHosts(r *http.Request) (any, error) {
	list := []object{}
	reports := a.reports(r.Context())
	for _, name := range a.Node.Image().VHostNames() {
		if showsVHost(r.Context(), name) {
			list = append(list, a.describeVHost(name, reports))
		}
	}
	return list, nil
}

func (a *handlers) getVHost(r *http.Request, name string) (any, error) {
	return a.describeVHost(name, a.reports(r.Context())), nil
}

func (a *handlers) putVHost(r *http.Request) (any, error) {
	var v virtualHost
	if err := decodeBody(r, &v); err != nil {
		return nil, err
	}
	v.Name = pathValue(r, "vhost")
	_, missing := a.vhostOf(r)
	err := a.setVHost(r, &v)
	return putStatus(missing != nil), err
}

// checkNoSchemas refuses to delete a virtual host whose queues have schemas. Without their queues, these would fall
// under the ACLs for topics, and users of other virtual hosts could read them.
func (a *handlers) checkNoSchemas(ctx context.Context, vhost string) error {
	var topics []string
	for t := range a.Node.Image().Queues() {
		if t.Queue.VHost == vhost && vhost != meta.DefaultVHost {
			topics = append(topics, t.Name)
		}
	}
	subjects, err := a.Subjects(ctx, topics)
	switch {
	case err != nil:
		return &httpError{http.StatusServiceUnavailable, "the schema registry is unavailable: " + err.Error()}
	case len(subjects) > 0:
		return &httpError{http.StatusPreconditionFailed, "queues of virtual host '" + vhost + "' have schemas; " +
			"first run `balsa schema delete --permanent` for " + humanize.List(subjects, 20)}
	}
	return nil
}

// createVHost creates a virtual host unless it exists.
func (a *handlers) createVHost(r *http.Request, name string) error {
	if img := a.Node.Image(); !img.HasVHost(name) {
		if err := checkVHostChange(img); err != nil {
			return err
		}
	}
	return adminOf(r.Context()).CreateVHost(r.Context(), name)
}

// checkVHostChange refuses to create or delete a virtual host while permissions are still stored as ACLs, whose
// meaning depends on the names of all virtual hosts.
func checkVHostChange(img *meta.Image) error {
	if len(img.TranslatedPermissions()) == 0 {
		return nil
	}
	return img.NeedsLevel(meta.ClosedLevel, "Changes of virtual hosts in a cluster with permissions")
}

// protectVHost protects a virtual host from deletion with POST, and lifts the protection with DELETE.
func (a *handlers) protectVHost(r *http.Request, name string) (any, error) {
	s := a.Node.Image().VHostSettings(name)
	s.Protected = r.Method == http.MethodPost
	return noBody, a.setParameters(r.Context(), settingsParameter(name, s))
}

package api

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// The kinds of links.
const (
	LinkShovel   = "shovel"
	LinkExchange = "exchange" // a federated exchange
	LinkQueue    = "queue"    // a federated queue
	LinkMove     = "move"     // a queue or stream of a move
)

// The states of a link.
const (
	LinkStarting = "starting"
	LinkRunning  = "running" // both ends answer, and messages move if there are any
	LinkBlocked  = "blocked" // both ends are connected, but messages do not move
	LinkError    = "error"   // the link cannot connect, or cannot run as it is defined
	LinkPaused   = "paused"
	LinkUnknown  = "unknown" // its broker does not answer
)

// LinkID identifies a shovel, or the link of a federated exchange or queue to one upstream.
type LinkID struct {
	VHost string `json:"vhost"`
	Kind  string `json:"kind"`
	Name  string `json:"name"` // of the shovel, or of the exchange or queue in this cluster
	// Upstream names the upstream, and UpstreamName the exchange or queue there. Both are empty for a shovel. For a
	// move, they are its name and the source's virtual host.
	Upstream     string `json:"upstream,omitempty"`
	UpstreamName string `json:"upstream_name,omitempty"`
}

// IsFederation reports whether the link belongs to an upstream.
func (id LinkID) IsFederation() bool { return id.Kind == LinkExchange || id.Kind == LinkQueue }

// Definition returns the key of the shovel, upstream or move that defines the link.
func (id LinkID) Definition() meta.ParameterKey {
	if id.Kind == LinkShovel {
		return meta.ParameterKey{Component: meta.ShovelComponent, VHost: id.VHost, Name: id.Name}
	}
	if id.Kind == LinkMove {
		return meta.MoveKey(meta.SplitQualified(id.Upstream))
	}
	return meta.ParameterKey{Component: meta.UpstreamComponent, VHost: id.VHost, Name: id.Upstream}
}

// LinkEnd describes the source or the destination of a link.
type LinkEnd struct {
	URI      string `json:"uri"` // without the login
	Protocol string `json:"protocol"`
	Queue    string `json:"queue,omitempty"`
	Exchange string `json:"exchange,omitempty"`
	Key      string `json:"key,omitempty"`
	Address  string `json:"address,omitempty"` // with AMQP 1.0
}

// Link is the status of a link. Its counts start at 0 when the link restarts, or moves to another broker.
type Link struct {
	LinkID
	State  string    `json:"state"`
	Reason string    `json:"reason,omitempty"` // why it is not running, or why a move's link takes nothing
	Broker int32     `json:"broker"`
	Owner  string    `json:"owner,omitempty"`
	From   LinkEnd   `json:"from"`
	To     LinkEnd   `json:"to"`
	Since  time.Time `json:"since,omitzero"` // when it started on its broker

	Moved       int64     `json:"moved"`       // messages that the destination has confirmed
	Unconfirmed int64     `json:"unconfirmed"` // messages that the link holds
	LastMoved   time.Time `json:"last_moved,omitzero"`
	// Backlog is Unconfirmed plus the ready messages in the source a few seconds ago, if the source tells those.
	Backlog *int64 `json:"backlog,omitempty"`
	// Left is the number of messages after which a shovel is deleted, if it has such a limit.
	Left *int64 `json:"left,omitempty"`
}

// Failing reports whether a link is neither running nor paused.
func (l Link) Failing() bool { return l.State != LinkRunning && l.State != LinkPaused }

// HiddenPassword stands for the password in the URI of a definition.
const HiddenPassword = "(hidden)"

// LinkDefinition is a shovel, an upstream or a set of upstreams. Responses hide the passwords in its value.
type LinkDefinition struct {
	Component string          `json:"component"`
	VHost     string          `json:"vhost"`
	Name      string          `json:"name"`
	Value     json.RawMessage `json:"value"`
}

func (d LinkDefinition) path(more ...string) string {
	return Path(append([]string{"parameters", d.Component, d.VHost, d.Name}, more...)...)
}

// The actions of ControlLinks.
const (
	PauseLinks   = "pause"
	ResumeLinks  = "resume"
	RestartLinks = "restart"
)

// Links returns the status of the links in a virtual host.
func (c Client) Links(ctx context.Context, vhost string) ([]Link, error) {
	return get[[]Link](ctx, c, Path("links", vhost))
}

// LinkDefinitions lists the definitions in a virtual host.
func (c Client) LinkDefinitions(ctx context.Context, vhost string) ([]LinkDefinition, error) {
	all := []LinkDefinition{}
	for _, component := range meta.LinkComponents {
		some, err := get[[]LinkDefinition](ctx, c, Path("parameters", component, vhost))
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

// LinkDefinition returns the definition that the fields Component, VHost and Name identify.
func (c Client) LinkDefinition(ctx context.Context, d LinkDefinition) (LinkDefinition, error) {
	return get[LinkDefinition](ctx, c, d.path())
}

// SetLinkDefinition creates or replaces a definition.
func (c Client) SetLinkDefinition(ctx context.Context, d LinkDefinition) (created bool, err error) {
	return c.put(ctx, d.path(), d)
}

// CheckLinkDefinition returns the error with which SetLinkDefinition would be refused. It changes nothing.
func (c Client) CheckLinkDefinition(ctx context.Context, d LinkDefinition) error {
	_, err := c.Do(ctx, http.MethodPost, d.path("check"), d, nil)
	return err
}

// DeleteLinkDefinition deletes a definition, and waits until its links have stopped.
func (c Client) DeleteLinkDefinition(ctx context.Context, d LinkDefinition) error {
	return c.delete(ctx, d.path())
}

// ControlLinks pauses, resumes or restarts the links of a shovel or an upstream.
func (c Client) ControlLinks(ctx context.Context, d LinkDefinition, action string) error {
	_, err := c.Do(ctx, http.MethodPost, d.path(action), nil, nil)
	return err
}

func linkHostsPath(vhost string) string {
	key := meta.LinkHostsKey(vhost)
	return Path("parameters", key.Component, key.VHost, key.Name)
}

// AllowLinks lets the administrators of a team define links, which may dial the given addresses.
func (c Client) AllowLinks(ctx context.Context, vhost string, addresses []string) error {
	_, err := c.put(ctx, linkHostsPath(vhost), map[string]any{"value": append([]string{}, addresses...)})
	return err
}

// ForbidLinks undoes AllowLinks, if that was called.
func (c Client) ForbidLinks(ctx context.Context, vhost string) error {
	err := c.delete(ctx, linkHostsPath(vhost))
	if HasStatus(err, http.StatusNotFound) { // Only a missing virtual host is an error.
		_, err = c.Links(ctx, vhost)
	}
	return err
}

package api

import (
	"context"
	"net/http"
	"net/url"
)

// Deletable is a kind of object for CheckDeletion.
type Deletable string

// The kinds of objects. DeletableContents are the messages that a purge removes from a queue.
const (
	DeletableTopic    Deletable = "topic"
	DeletableQueue    Deletable = "queue"
	DeletableContents Deletable = "contents"
	DeletableExchange Deletable = "exchange"
	DeletableVHost    Deletable = "vhost"
	DeletableTeam     Deletable = "team" // a virtual host with everything in it, as by DeleteTeam
)

// CheckDeletion returns the error with which the user's permissions or the cluster's settings would refuse a deletion.
// It changes nothing. Apache Kafka and 496b4d79 cannot tell, so the result is nil for them.
func (c Client) CheckDeletion(ctx context.Context, kind Deletable, vhost, name string) error {
	query := url.Values{"kind": {string(kind)}, "vhost": {vhost}, "name": {name}}
	if kind == DeletableTeam {
		query.Set("kind", string(DeletableVHost))
		query.Set("everything", "true")
	}
	_, err := c.Do(ctx, http.MethodGet, Path("deletion-check")+"?"+query.Encode(), nil, nil)
	return unlessUnknown(err)
}

package api

import (
	"context"
	"net/http"
	"net/url"
)

// Share is the offer of a topic or stream to another virtual host.
type Share struct {
	Owner string `json:"owner"`
	Topic string `json:"topic"`
	Taker string `json:"taker"`
	// As is the taker's name for the topic. It is empty until the offer is taken.
	As string `json:"as"`
}

// ShareChange is a step in the life of a share.
type ShareChange string

// The steps. An offer with Share.As is taken at once.
const (
	OfferShare ShareChange = "offer"
	TakeShare  ShareChange = "take"
	EndShare   ShareChange = "end"
)

// Shares lists the shares that the client may see.
func (c Client) Shares(ctx context.Context) ([]Share, error) {
	return get[[]Share](ctx, c, Path("shares"))
}

// ChangeShare makes a change, or with dryRun only checks it.
func (c Client) ChangeShare(ctx context.Context, s Share, change ShareChange, dryRun bool) error {
	method, path := http.MethodPut, Path("shares", s.Owner, s.Topic, s.Taker)
	switch {
	case dryRun:
		method = http.MethodGet
		path += "/check"
	case change == EndShare:
		method = http.MethodDelete
	}

	query := url.Values{"change": {string(change)}, "as": {s.As}}
	_, err := c.Do(ctx, method, path+"?"+query.Encode(), nil, nil)
	return err
}

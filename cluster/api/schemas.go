package api

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
)

// RegistryPath is the root of the schema registry, which has Confluent's REST API.
const RegistryPath = "/registry"

// RegistryPathOf returns the root of a team's schema registry, for clients that are not its members. It is escaped.
func RegistryPathOf(vhost string) string {
	return RegistryPath + "/vhosts/" + strings.ReplaceAll(url.PathEscape(vhost), ".", "%2E") // It may be called "..".
}

// RegistryMediaType is the content type of the registry's responses.
const RegistryMediaType = "application/vnd.schemaregistry.v1+json"

// The states of the schema registry.
const (
	RegistryUnused   = "unused"   // the first change will create the topic
	RegistryOwned    = "owned"    // only the brokers write to the topic
	RegistryForeign  = "foreign"  // the topic belongs to another registry, and the brokers serve only reads
	RegistryMirrored = "mirrored" // the topic is copied from another cluster, and the brokers serve only reads
)

// RegistryStatus describes the topic of the schema registry.
type RegistryStatus struct {
	Topic string `json:"topic"`
	State string `json:"state"`
	// Unreadable counts the records of the topic that the responding broker has skipped.
	Unreadable int64 `json:"unreadable"`
}

// RegistryError is the body of every error response of the registry.
type RegistryError struct {
	// Code is an HTTP status, which may be followed by two more digits.
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

func (e *RegistryError) Error() string { return e.Message }

// Status returns the HTTP status of the error.
func (e *RegistryError) Status() int {
	if e.Code >= 1000 {
		return e.Code / 100
	}
	return e.Code
}

// Respond sends the error to a client.
func (e *RegistryError) Respond(w http.ResponseWriter) {
	w.Header().Set("Content-Type", RegistryMediaType)
	w.WriteHeader(e.Status())
	_ = json.NewEncoder(w).Encode(e) // fails only if the client has disconnected
}

// RegistryStatus returns the state of the schema registry.
func (c Client) RegistryStatus(ctx context.Context) (*RegistryStatus, error) {
	return c.callRegistry(ctx, http.MethodGet, "/balsa/status")
}

// AdoptRegistry makes the brokers the only writers of a topic that another registry has written. It fails while
// that registry's group has members. The empty group stands for the default.
func (c Client) AdoptRegistry(ctx context.Context, group string) (*RegistryStatus, error) {
	return c.callRegistry(ctx, http.MethodPost, "/balsa/adopt?group="+url.QueryEscape(group))
}

func (c Client) callRegistry(ctx context.Context, method, path string) (*RegistryStatus, error) {
	status, err := fetch[RegistryStatus](ctx, c, method, RegistryPath+path, "")
	if e, ok := errors.AsType[*Error](err); ok {
		var body RegistryError
		if json.Unmarshal([]byte(e.Reason), &body) == nil && body.Message != "" {
			e.Reason, e.Plain = body.Message, false
		}
	}
	return status, err
}

package serde

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/service/schema/frame"
)

// contextsTimeout limits the search for an ID in other contexts. A registry without its majority serves the IDs that
// it knows, but cannot answer that search.
const contextsTimeout = 3 * time.Second

// inContext qualifies a subject with a context that is written as eu, .eu or :.eu:.
func inContext(name, subject string) string {
	return ":." + strings.TrimPrefix(strings.Trim(name, ":"), ".") + ":" + subject
}

// contextName returns the context of a subject as the registry lists it, such as ".eu" or ".".
func contextName(subject string) string {
	return "." + strings.TrimPrefix(strings.Trim(ContextOf(subject), ":"), ".")
}

// fetchInContext is like fetch, but does not fall back from the default context to the subject's namesakes.
func fetchInContext(ctx context.Context, client *sr.Client, ref frame.Ref, subject string) (sr.SubjectSchema, error) {
	s, err := fetch(ctx, client, ref, subject)
	if err == nil && ref.ID != 0 && contextName(s.Subject) != contextName(subject) {
		return fetch(ctx, client, ref, ContextOf(subject))
	}
	return s, err
}

// contexts finds IDs that have several meanings. The zero value is ready, and is not safe for concurrent use.
type contexts struct {
	names []string
	// listed has the time until which names is used, and the error of any search in that time.
	listed failure
}

// ambiguity says why a reader of a topic cannot be sure that an ID means the given schema, or returns "".
func (c *contexts) ambiguity(ctx context.Context, client *sr.Client, s Info, topicSubject string) string {
	ctx, cancel := context.WithTimeout(ctx, contextsTimeout)
	defer cancel()
	if !c.listed.holds() {
		err := client.Do(ctx, http.MethodGet, "/contexts", nil, &c.names)
		c.listed = failure{unlessRefused(err), time.Now().Add(failureLifetime)}
	}
	ofTopic := func(subject string) bool { return subject == ContextOf(subject)+topicSubject }
	for _, name := range c.names {
		if name == contextName(s.Subject) || c.listed.err != nil {
			continue
		}
		other, err := fetchInContext(ctx, client, s.Ref, inContext(name, topicSubject))
		c.listed.err = unlessRefused(err)
		if err == nil && other.GUID != s.GUID.String() && (ofTopic(other.Subject) || !ofTopic(s.Subject)) {
			return fmt.Sprintf("schema ID %s is ambiguous: %s is used, but %s has the same ID in another context",
				s.Ref, s.Subject, other.Subject)
		}
	}
	if c.listed.err != nil {
		return "the registry did not answer whether other contexts have the same schema ID"
	}
	return ""
}

// unlessRefused returns nil if the registry has answered that something is missing or hidden from the client.
func unlessRefused(err error) error {
	if e, ok := errors.AsType[*sr.ResponseError](err); ok && e.StatusCode < http.StatusInternalServerError {
		return nil
	}
	return err
}

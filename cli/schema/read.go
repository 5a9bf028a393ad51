package schema

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

const parallelRequests = 8

// allContexts extends a list to the subjects of all contexts.
var allContexts = sr.SubjectPrefix(":*:")

// version is a version of a subject, as the REST API and exports spell it. Unlike the client's type, it keeps all
// members of the metadata and of the rule set.
type version struct {
	Subject    string               `json:"subject"`
	Version    int                  `json:"version"`
	ID         int                  `json:"id"`
	GUID       string               `json:"guid,omitempty"`
	Type       format.Type          `json:"schemaType"`
	References []sr.SchemaReference `json:"references,omitempty"`
	Metadata   map[string]any       `json:"metadata,omitempty"`
	RuleSet    map[string]any       `json:"ruleSet,omitempty"`
	Schema     string               `json:"schema"`
	Deleted    bool                 `json:"deleted,omitempty"`
}

func (v version) String() string { return v.Subject + ":" + strconv.Itoa(v.Version) }

// pathOf returns the path of a subject below a resource, or that of the resource for an empty subject. Dots are
// escaped if they would otherwise name a parent, such as the global settings.
func pathOf(resource, subject string) string {
	switch subject {
	case "":
		return resource
	case ".", "..":
		return resource + "/" + strings.Repeat("%2E", len(subject))
	}
	return resource + "/" + url.PathEscape(subject)
}

func versionPath(subject string, number int) string {
	return fmt.Sprint(pathOf("/subjects", subject), "/versions/", number)
}

func readStatus(ctx context.Context, registry *sr.Client) (*api.RegistryStatus, error) {
	var status api.RegistryStatus
	return &status, registry.Do(ctx, http.MethodGet, "/balsa/status", nil, &status)
}

func withDeleted(ctx context.Context, deleted bool) context.Context {
	if deleted {
		return sr.WithParams(ctx, sr.ShowDeleted)
	}
	return ctx
}

// readSubjects lists the subjects of all contexts.
func readSubjects(ctx context.Context, registry *sr.Client, deleted bool) ([]string, error) {
	ctx = withDeleted(ctx, deleted)
	subjects, err := registry.Subjects(sr.WithParams(ctx, allContexts))
	if err == nil && len(subjects) == 0 { // A registry without contexts may take the wildcard literally.
		subjects, err = registry.Subjects(ctx)
	}
	slices.Sort(subjects)
	return subjects, err
}

// readNumbers lists the versions of a subject in ascending order: those that are not deleted, and all that were asked
// for. Not every registry says in a version whether it is deleted.
func readNumbers(ctx context.Context, registry *sr.Client, subject string, deleted bool) (live, all []int, err error) {
	if all, err = registry.SubjectVersions(withDeleted(ctx, deleted), subject); err != nil {
		return nil, nil, err
	}
	slices.Sort(all)
	if !deleted {
		return all, all, nil
	}
	if live, err = registry.SubjectVersions(ctx, subject); err != nil && !serde.NotFound(err) {
		return nil, nil, err
	}
	slices.Sort(live)
	return live, all, nil
}

func readVersion(ctx context.Context, registry *sr.Client, subject string, number int) (version, error) {
	v := version{Subject: subject, Version: number}
	err := registry.Do(ctx, http.MethodGet, versionPath(subject, number), nil, &v)
	v.Type = cmp.Or(v.Type, format.Avro)
	return v, err
}

// selection says which versions of a subject to read.
type selection struct{ deleted, latestOnly bool }

func (s selection) read(ctx context.Context, registry *sr.Client, subject string) ([]version, error) {
	live, numbers, err := readNumbers(ctx, registry, subject, s.deleted)
	if err != nil {
		return nil, err
	}
	if s.latestOnly {
		if len(live) > 0 {
			numbers = live
		}
		numbers = numbers[max(len(numbers)-1, 0):]
	}
	versions := make([]version, len(numbers))
	for i, n := range numbers {
		if versions[i], err = readVersion(withDeleted(ctx, s.deleted), registry, subject, n); err != nil {
			return nil, err
		}
		_, isLive := slices.BinarySearch(live, n)
		versions[i].Deleted = !isLive
	}
	return versions, nil
}

// readAll reads the versions of all subjects of Balsa's own registry with one request. It fails if the response would
// be too large, and the caller must then read each subject.
func readAll(ctx context.Context, registry *sr.Client, which sr.Param) ([]version, error) {
	versions := []version{}
	err := registry.Do(sr.WithParams(ctx, which, allContexts), http.MethodGet, "/schemas", nil, &versions)
	for i := range versions {
		versions[i].Type = cmp.Or(versions[i].Type, format.Avro)
	}
	slices.SortStableFunc(versions, func(a, b version) int { return strings.Compare(a.Subject, b.Subject) })
	return versions, err
}

// collect calls read for several subjects at a time, and joins the results in the order of the subjects.
func collect[T any](ctx context.Context, subjects []string, read func(context.Context, string) ([]T, error),
) ([]T, error) {
	results := make([][]T, len(subjects))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelRequests)
	for i, subject := range subjects {
		group.Go(func() (err error) {
			if err = ctx.Err(); err == nil {
				results[i], err = read(ctx, subject)
			}
			return err
		})
	}
	err := group.Wait()
	return append([]T{}, slices.Concat(results...)...), err
}

func hasStatus(err error, statuses ...int) bool {
	e, ok := errors.AsType[*sr.ResponseError](err)
	return ok && slices.Contains(statuses, e.StatusCode)
}

// optional ignores the answer that something is not set, or that the registry does not support it.
func optional(err error) error {
	if hasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented) {
		return nil
	}
	return err
}

package rest

import (
	"net/http"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/registry"
)

// Kind says which state a route needs, and whether it may add records.
type Kind uint8

// The kinds of routes.
const (
	Read    Kind = iota // needs every acknowledged change
	Bulk                // is like Read, but its response can be large
	ByID                // may be answered from an older state; see Request.Known
	Static              // needs no state
	Change              // may add records, and may be repeated
	Removal             // may add records, but a repetition could remove something else
	Cluster             // is about the cluster or the topic, and has no handler in this package
)

// Route is a method and a path of the API. A segment of the path in braces is a wildcard.
type Route struct {
	Method, Path string
	Kind         Kind
	handle       func(*registry.Session, *Request) (any, error)
}

// The paths of the routes of kind Cluster.
const (
	ClusterIDPath = "v1/metadata/id"
	VersionPath   = "v1/metadata/version"
	StatusPath    = "balsa/status"
	AdoptPath     = "balsa/adopt"
)

// Routes lists the API. Every path is also served below contexts/{context}.
var Routes = []Route{
	{http.MethodGet, "schemas/ids/{id}", ByID, getSchema},
	{http.MethodGet, "schemas/ids/{id}/schema", ByID, getSchemaText},
	{http.MethodGet, "schemas/guids/{guid}", ByID, getSchema},
	{http.MethodGet, "schemas/ids/{id}/subjects", Read, getSubjectsOfID},
	{http.MethodGet, "schemas/ids/{id}/versions", Read, getVersionsOfID},
	{http.MethodGet, "schemas/guids/{guid}/ids", Read, getIDsOfGUID},
	{http.MethodGet, "schemas", Bulk, listSchemas},

	{http.MethodGet, "subjects", Read, listSubjects},
	{http.MethodPost, "subjects/{subject}", Read, lookUp},
	{http.MethodDelete, "subjects/{subject}", Removal, deleteSubject},
	{http.MethodGet, "subjects/{subject}/metadata", Read, getByMetadata},
	{http.MethodGet, "subjects/{subject}/versions", Read, listVersions},
	{http.MethodPost, "subjects/{subject}/versions", Change, register},
	{http.MethodGet, "subjects/{subject}/versions/{version}", Read, getVersion},
	{http.MethodDelete, "subjects/{subject}/versions/{version}", Removal, deleteVersion},
	{http.MethodGet, "subjects/{subject}/versions/{version}/schema", Read, getVersionText},
	{http.MethodGet, "subjects/{subject}/versions/{version}/referencedby", Read, listReferrers},
	{http.MethodPost, "compatibility/subjects/{subject}/versions", Read, testCompatibility},
	{http.MethodPost, "compatibility/subjects/{subject}/versions/{version}", Read, testCompatibility},

	{http.MethodGet, "config", Read, getConfig},
	{http.MethodPut, "config", Change, putConfig},
	{http.MethodDelete, "config", Removal, deleteConfig},
	{http.MethodGet, "config/{subject}", Read, getConfig},
	{http.MethodPut, "config/{subject}", Change, putConfig},
	{http.MethodDelete, "config/{subject}", Removal, deleteConfig},
	{http.MethodGet, "mode", Read, getMode},
	{http.MethodPut, "mode", Change, putMode},
	{http.MethodDelete, "mode", Removal, deleteMode},
	{http.MethodGet, "mode/{subject}", Read, getMode},
	{http.MethodPut, "mode/{subject}", Change, putMode},
	{http.MethodDelete, "mode/{subject}", Removal, deleteMode},
	{http.MethodGet, "contexts", Read, listContexts},
	{http.MethodDelete, "contexts/{context}", Removal, deleteContext},
	{http.MethodPut, "balsa/highest-id", Change, reserveIDs},

	{http.MethodGet, "", Static, constant(struct{}{})},
	{http.MethodPost, "", Static, constant(struct{}{})},
	{http.MethodGet, "schemas/types", Static, constant([]format.Type{format.JSON, format.Protobuf, format.Avro})},
	// Balsa has no associations. Serializers ask for them before they use the topic's name.
	{http.MethodGet, "associations/resources/{namespace}/{name}", Static, constant([]struct{}{})},

	{http.MethodGet, ClusterIDPath, Cluster, nil},
	{http.MethodGet, VersionPath, Cluster, nil},
	{http.MethodGet, StatusPath, Cluster, nil},
	{http.MethodPost, AdoptPath, Cluster, nil},
}

func constant(v any) func(*registry.Session, *Request) (any, error) {
	return func(*registry.Session, *Request) (any, error) { return v, nil }
}

// match returns the values of the wildcards. http.ServeMux does not fit, because it redirects some paths and reports
// errors as plain text.
func (r *Route) match(segments []string) (values map[string]string, ok bool) {
	if strings.Count(r.Path, "/")+1 != len(segments) {
		return nil, false
	}
	for pattern := range strings.SplitSeq(r.Path, "/") {
		switch wildcard := strings.HasPrefix(pattern, "{"); {
		case wildcard && segments[0] != "":
			if values == nil {
				values = map[string]string{}
			}
			values[strings.Trim(pattern, "{}")] = segments[0]
		case pattern != segments[0]:
			return nil, false
		}
		segments = segments[1:]
	}
	return values, true
}

// Handle runs the request in a session, and returns the value for Respond.
func (r *Request) Handle(s *registry.Session) (any, error) { return r.handle(s, r) }

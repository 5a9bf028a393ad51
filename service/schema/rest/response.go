package rest

import (
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// Encoded is the body of a response, which Respond sends unchanged.
type Encoded string

// schemaJSON is a version in a response. The routes differ in the members that they omit.
type schemaJSON struct {
	Subject string    `json:"subject,omitempty"`
	Version int32     `json:"version,omitempty"`
	ID      *int32    `json:"id,omitempty"`
	GUID    uuid.UUID `json:"guid"`
	store.Content
	MaxID     int32  `json:"maxId,omitempty"`
	Timestamp *int64 `json:"ts,omitempty"`
	Deleted   *bool  `json:"deleted,omitempty"`
}

// present returns all members, with the text in the format that the request asks for.
func present(s *registry.Session, r *Request, v *store.Version) (j schemaJSON, err error) {
	j = schemaJSON{
		Subject: v.Subject.String(), Version: v.Number, ID: &v.ID, GUID: v.GUID, Content: v.Content,
		Timestamp: &v.Timestamp, Deleted: &v.Deleted,
	}
	switch strings.ToLower(r.query.Get("format")) {
	case "serialized":
		j.Text, err = s.Serialized(v)
	case "resolved":
		j.Text, err = s.Inlined(v)
	}
	return j, err
}

// Respond sends the result of a request. An error that is no *api.RegistryError asks the client to try again.
func Respond(w http.ResponseWriter, value any, err error) {
	if err != nil {
		answer, ok := errors.AsType[*api.RegistryError](err)
		if !ok {
			w.Header().Set("Retry-After", "1")
			answer = &api.RegistryError{
				Code: int(registry.Unavailable), Message: "The schema registry is unavailable: " + err.Error(),
			}
		}
		answer.Respond(w)
		return
	}
	w.Header().Set("Content-Type", api.RegistryMediaType)
	// Writes fail only if the client has disconnected.
	switch value := value.(type) {
	case Encoded:
		_, _ = io.WriteString(w, string(value))
	case []schemaJSON:
		writeList(w, value)
	case []string:
		writeList(w, value)
	default:
		_, _ = w.Write(store.Encode(value))
	}
}

// writeList encodes one element at a time, because a list may have the size of the whole registry.
func writeList[T any](w io.Writer, list []T) {
	_, _ = io.WriteString(w, "[")
	for i := range list {
		if i > 0 {
			_, _ = io.WriteString(w, ",")
		}
		if _, err := w.Write(store.Encode(&list[i])); err != nil {
			return
		}
	}
	_, _ = io.WriteString(w, "]")
}

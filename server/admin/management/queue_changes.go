package management

import (
	"encoding/json"
	"net/http"

	"github.com/balsa-broker/balsa/cluster/api"
)

// growQueue adds partitions to a queue or stream.
func (a *handlers) growQueue(r *http.Request) (any, error) {
	var body api.GrowRequest
	if err := decodeStrictly(r, &body); err != nil {
		return nil, err
	}
	if body.Partitions < 1 {
		return nil, badRequest("partitions must be the new total, which is at least 1")
	}
	return noBody, sessionOf(r.Context()).GrowQueue(r.Context(), pathValue(r, "vhost"), pathValue(r, "name"), body)
}

// rewindQueue makes a queue deliver its retained messages again.
func (a *handlers) rewindQueue(r *http.Request) (any, error) {
	var body api.RewindRequest
	if err := decodeStrictly(r, &body); err != nil {
		return nil, err
	}
	if body.Since.IsZero() {
		return nil, badRequest("since is missing; it is a time such as 2030-01-01T08:00:00Z")
	}
	return sessionOf(r.Context()).RewindQueue(r.Context(), pathValue(r, "vhost"), pathValue(r, "name"), body)
}

// decodeStrictly refuses unknown fields, because a misspelled dry_run would make the change.
func decodeStrictly(r *http.Request, body any) error {
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	if err := d.Decode(body); err != nil {
		return badRequest("not_json: " + err.Error())
	}
	return nil
}

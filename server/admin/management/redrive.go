package management

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/rocketmq/records"
)

// redrive moves dead-lettered messages back to their original queues. RabbitMQ has no such request.
func (a *handlers) redrive(r *http.Request) (any, error) {
	var body api.RedriveRequest
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields() // a misspelled filter would otherwise move all messages
	if err := d.Decode(&body); err != nil && !errors.Is(err, io.EOF) {
		return nil, badRequest("not_json: " + err.Error())
	}
	if body.Count != nil && *body.Count < 1 {
		return nil, badRequest("count must be at least 1; without it all messages are moved")
	}
	if body.MessageIDs != nil && len(body.MessageIDs) == 0 {
		return nil, badRequest("message_ids is empty; without it all messages are moved")
	}
	o := queue.Redrive{
		VHost: pathValue(r, "vhost"), Queue: pathValue(r, "name"), To: body.To, DryRun: body.DryRun, Cursor: body.Cursor,
		Selection: queue.Selection{MessageIDs: body.MessageIDs, Condition: body.Where},
		RocketMQ:  records.WithoutRetries,
	}
	if body.Count != nil {
		o.Count = *body.Count
	}
	if _, err := a.queueOf(r); err != nil {
		return nil, err
	}
	done, err := sessionOf(r.Context()).Redrive(r.Context(), requestName(r), o)
	if err == nil && !o.DryRun && done.Moved > 0 {
		a.Logger.Info("Redrove dead-lettered messages", "vhost", o.VHost, "queue", o.Queue, "messages", done.Moved, "user", userOf(r))
	}
	return done, err
}

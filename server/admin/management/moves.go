package management

// This file has the routes that move a RabbitMQ into this cluster. Package link reads the source and runs the links.

import (
	"context"
	"net/http"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/link"
)

// Moves is what the API asks the service that runs the links about moves.
type Moves interface {
	Survey(ctx context.Context, name string, n api.NewMove, by auth.Identity) (*link.Survey, error)
	Moves(ctx context.Context, home string) []api.Move
	Move(ctx context.Context, home, name string) *api.Move
}

const movePath = "/api/moves/{name}"

// moveRoutes act on the moves in the client's home.
func (a *handlers) moveRoutes() map[string]func(*http.Request) (any, error) {
	type change func(*meta.Image, meta.ParameterKey, auth.Identity) ([]meta.Parameter, error)
	changing := func(f change) func(*http.Request) (any, error) {
		return func(r *http.Request) (any, error) { return a.changeMove(r, f) }
	}
	control := func(action string) func(*http.Request) (any, error) {
		return changing(func(img *meta.Image, key meta.ParameterKey, by auth.Identity) ([]meta.Parameter, error) {
			return link.Control(img, key, by, action)
		})
	}

	return map[string]func(*http.Request) (any, error){
		"GET /api/moves": func(r *http.Request) (any, error) {
			return a.Links.Moves(r.Context(), moveKeyOf(r).VHost), nil
		},
		"GET " + movePath:    a.getMove,
		"PUT " + movePath:    a.createMove,
		"DELETE " + movePath: changing(link.Delete),

		"POST " + movePath + checkSuffix:              a.checkMove,
		"POST " + movePath + "/" + api.PauseLinks:     control(api.PauseLinks),
		"POST " + movePath + "/" + api.ResumeLinks:    control(api.ResumeLinks),
		"POST " + movePath + "/" + api.MoveBackAction: changing(link.MoveBack),
	}
}

func moveKeyOf(r *http.Request) meta.ParameterKey {
	return meta.MoveKey(auth.IdentityOfRequest(r).Home(), pathValue(r, "name"))
}

func (a *handlers) getMove(r *http.Request) (any, error) {
	key := moveKeyOf(r)
	if m := a.Links.Move(r.Context(), key.VHost, key.Name); m != nil {
		return m, nil
	}
	return nil, errNotFound
}

// reviewMove reads the source of a new move, and says what its creation would do.
func (a *handlers) reviewMove(r *http.Request) (v *link.Survey, report *api.MoveReport, consent bool, err error) {
	var body api.NewMove
	if err := decodeStrictly(r, &body); err != nil {
		return nil, nil, false, err
	}
	if v, err = a.Links.Survey(r.Context(), moveKeyOf(r).Name, body, auth.IdentityOfRequest(r)); err != nil {
		return nil, nil, false, err
	}

	i, err := a.importerOfMove(r, v)
	if err != nil {
		return nil, nil, false, err
	}
	report = &api.MoveReport{
		Source: v.Source, Queues: len(v.Queues), Messages: v.Messages,
		Notes: slices.Concat(v.Notes, i.report.Skipped), Changes: i.review(),
	}
	if !body.Consent || r.Method != http.MethodPut {
		report.Changes = append(report.Changes, i.reviewPolicies()...)
	}
	return v, report, body.Consent, nil
}

func (a *handlers) checkMove(r *http.Request) (any, error) {
	v, report, _, err := a.reviewMove(r)
	if err != nil {
		return nil, err
	}
	i, err := a.importerOfMove(r, v)
	if err != nil {
		return nil, err
	}
	report.Notes = append(report.Notes, i.collisions()...)
	report.NotTaken = i.rehearse()
	return report, nil
}

// createMove imports the definitions first, so that no message arrives before its queue has its policy and bindings.
func (a *handlers) createMove(r *http.Request) (any, error) {
	v, report, consent, err := a.reviewMove(r)
	if err != nil {
		return nil, err
	}
	if len(report.Changes) > 0 && !consent {
		changes := humanize.List(report.Changes, 10)
		return nil, &httpError{http.StatusConflict, "nothing was changed, because " + changes +
			`. To accept that, set "consent", or run the command with --yes`}
	}

	i, err := a.importerOfMove(r, v)
	if err != nil {
		return nil, err
	}
	if err := i.run(); err != nil {
		return nil, err
	}
	report.NotTaken = i.report.NotTaken
	report.Notes = slices.Concat(v.Notes, i.report.Skipped, i.report.Notes)

	// A queue that was refused may have the name of something else here.
	img := a.Node.Image()
	v.Queues = slices.DeleteFunc(v.Queues, func(q meta.MovedQueue) bool {
		t, refused := img.Queue(q.To, q.Name), i.report.Refused[refusedKey("queues", q.To, q.Name)]
		if !refused && (t == nil || t.Queue == nil) {
			report.NotTaken = append(report.NotTaken, "queues "+q.Name+": no queue or stream of this name was declared")
		}
		return refused || t == nil || t.Queue == nil
	})
	report.Queues = len(v.Queues)
	auditSettings(r.Context(), object{"source": v.Source, "queues": len(v.Queues)})
	_, err = a.storeMove(r, func() ([]meta.Parameter, error) { return v.Changes(img) })
	return report, err
}

// changeMove changes an existing move.
func (a *handlers) changeMove(
	r *http.Request, change func(*meta.Image, meta.ParameterKey, auth.Identity) ([]meta.Parameter, error),
) (any, error) {
	img, key := a.Node.Image(), moveKeyOf(r)
	if img.Parameters.Get(key) == "" {
		return nil, errNotFound
	}
	return a.storeMove(r, func() ([]meta.Parameter, error) { return change(img, key, auth.IdentityOfRequest(r)) })
}

// storeMove stores changes, and waits until the links that they end or replace have stopped.
func (a *handlers) storeMove(r *http.Request, changes func() ([]meta.Parameter, error)) (any, error) {
	vhosts := map[string]bool{}
	for _, q := range a.Node.Image().Parameters.MovedQueues()[moveKeyOf(r)] {
		vhosts[q.To] = true
	}
	list, err := changes()
	if err == nil {
		err = a.setParameters(r.Context(), list...)
	}
	for vhost := range vhosts {
		if err == nil {
			err = a.Links.AwaitSettled(r.Context(), vhost)
		}
	}
	return noBody, err
}

package mirror

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	// peerTimeout bounds a call that every broker answers from memory.
	peerTimeout = 3 * time.Second
	// electionWait is how long an operation waits for the cluster to have a controller.
	electionWait = 5 * time.Second
)

// request is a call between the services of two brokers. It is encoded as JSON, so later versions can add fields.
type request struct {
	Method string          `json:"method"`
	Args   json.RawMessage `json:"args"`
}

// response holds either the result of a request, or its error.
type response struct {
	Result json.RawMessage `json:"result,omitempty"`
	Error  *meta.Error     `json:"error,omitempty"`
}

// method is a function that other brokers can call, with its name on the wire.
type method[Args, Result any] string

type handler func(ctx context.Context, args json.RawMessage) (any, error)

func (m method[Args, Result]) serve(table map[string]handler, f func(context.Context, Args) (Result, error)) {
	table[string(m)] = func(ctx context.Context, encoded json.RawMessage) (any, error) {
		var args Args
		if err := json.Unmarshal(encoded, &args); err != nil {
			return nil, err
		}
		return f(ctx, args)
	}
}

func (s *Service) serveCalls() {
	table := map[string]handler{}
	methodProgress.serve(table, s.localProgress)
	methodCommit.serve(table, s.commitLocal)
	methodFile.serve(table, s.checkLocalFile)
	methodList.serve(table, s.list)
	methodStatus.serve(table, s.status)
	methodCreate.serve(table, s.create)
	methodChange.serve(table, s.change)
	methodReverse.serve(table, s.reverseHere)
	s.node.OnCall(wire.KindMirror, func(ctx context.Context, _ int32, payload []byte) ([]byte, error) {
		var req request
		if err := json.Unmarshal(payload, &req); err != nil {
			return nil, err
		}
		serve := table[req.Method]
		if serve == nil {
			return nil, fmt.Errorf("mirror: unknown method %.100q", req.Method)
		}
		var resp response
		result, err := serve(ctx, req.Args)
		if err == nil {
			resp.Result, err = json.Marshal(result)
		}
		if err != nil {
			resp.Error = &meta.Error{Code: kerr.UnknownServerError.Code, Message: err.Error()}
			if e, ok := errors.AsType[*meta.Error](err); ok {
				resp.Error.Code = e.Code
			}
		}
		return json.Marshal(resp)
	})
}

// call runs the method on a broker, which may be this one. An error of the method itself is a *meta.Error.
func (m method[Args, Result]) call(ctx context.Context, s *Service, node int32, args Args) (result Result, err error) {
	req := request{Method: string(m)}
	if req.Args, err = json.Marshal(args); err != nil {
		return result, err
	}
	payload, err := json.Marshal(req)
	if err != nil {
		return result, err
	}
	if payload, err = s.node.Call(ctx, node, wire.KindMirror, payload); err != nil {
		return result, fmt.Errorf("broker %d does not answer: %w", node, err)
	}
	var resp response
	if err := json.Unmarshal(payload, &resp); err != nil {
		return result, err
	}
	if resp.Error != nil {
		return result, resp.Error
	}
	err = json.Unmarshal(resp.Result, &result)
	return result, err
}

var errNoController = errors.New("the cluster has no controller; `balsa cluster status` shows the brokers")

// callController runs the method on the controller's leader. If that broker is unreachable, it waits for an election.
func (m method[Args, Result]) callController(ctx context.Context, s *Service, args Args) (result Result, err error) {
	deadline := time.Now().Add(electionWait)
	for {
		if node := s.node.Controller(); node >= 0 {
			if result, err = m.call(ctx, s, node, args); !errors.Is(err, cluster.ErrNotSent) {
				return result, err
			}
		}
		if time.Now().After(deadline) || retry.Sleep(ctx, 50*time.Millisecond) != nil {
			return result, cmp.Or(err, errNoController)
		}
	}
}

// callAll runs the method on all live brokers. It passes the outcomes to heard, one at a time.
func (m method[Args, Result]) callAll(
	ctx context.Context, s *Service, args Args, heard func(node int32, result Result, err error),
) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	var mu sync.Mutex
	var calls sync.WaitGroup
	for node := range s.node.Image().Brokers {
		if node != s.node.Self() && !s.node.Alive(node) {
			continue
		}
		calls.Go(func() {
			result, err := m.call(ctx, s, node, args)
			mu.Lock()
			defer mu.Unlock()
			heard(node, result, err)
		})
	}
	calls.Wait()
}

// errUnchanged tells update that there is nothing to propose.
var errUnchanged = errors.New("nothing has changed")

// editor receives the newest metadata and a command that would change nothing, and fills in the changes.
type editor func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error

// update changes a mirror. It calls edit again if the mirror changes before the command is applied, or if the response
// to the command was lost.
func (s *Service) update(ctx context.Context, name string, edit editor) error {
	for pause := (retry.Backoff{Min: 5 * time.Millisecond, Max: 200 * time.Millisecond}); ; {
		img := s.node.Image()
		m, err := img.FindMirror(name)
		if err != nil {
			return err
		}
		c := meta.UpdateMirror{Name: name, Revision: m.Revision, State: m.MirrorState}
		if err := edit(img, m, &c); errors.Is(err, errUnchanged) {
			return nil
		} else if err != nil {
			return err
		}
		if err := s.node.Change(ctx, c)[0]; !errors.Is(err, meta.ErrMirrorChanged) {
			return err
		}
		if err := pause.Wait(ctx); err != nil {
			return err
		}
	}
}

// relink adds a change of a topic's link to a command.
func relink(c *meta.UpdateMirror, t *meta.Topic, change func(*meta.TopicMirror)) {
	link := *t.Mirror
	change(&link)
	c.Links = append(c.Links, meta.MirrorLink{Topic: t.ID, Link: link})
}

// unlessEmpty returns errUnchanged for a command without links.
func unlessEmpty(c *meta.UpdateMirror) error {
	if len(c.Links) == 0 {
		return errUnchanged
	}
	return nil
}

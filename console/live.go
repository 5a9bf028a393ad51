package console

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

const (
	// maxStreams leaves most connections of the HTTP port to probes and scrapes.
	maxStreams = 32
	// restFactor sets the pause after an update, as a multiple of the time that an update takes. With the garbage collection that
	// follows, an update costs several times as much. The aim is that an open page costs less than 1 % of a core.
	restFactor = 400
	// leastPause is added to every pause. It pays for the costs of an update that the measured time leaves out, such as the login and the write.
	leastPause = time.Second
	eventTime  = 30 * time.Second // for the browser to take an event
)

// errUnchanged is what a view returns in a stream if it knows that it would show the same again.
var errUnchanged = errors.New("nothing has changed")

// serveEvents sends the live part of a page again whenever it has changed, as server-sent events. The data of an event is a string of JSON: HTML for
// "page", and a sentence for "problem". The event "login" says that the session has ended.
func (w *view) serveEvents(out http.ResponseWriter, v *visit) error {
	select {
	case v.c.streams <- struct{}{}:
		defer func() { <-v.c.streams }()
	default:
		return &statusError{http.StatusTooManyRequests, "too many live pages are open"}
	}
	control := http.NewResponseController(out)
	_ = control.SetReadDeadline(time.Time{}) // that of the port would end the request's context
	out.Header().Set("Content-Type", "text/event-stream")
	out.Header().Set("X-Accel-Buffering", "no")
	send := func(event, data string) bool {
		_ = control.SetWriteDeadline(time.Now().Add(eventTime))
		fmt.Fprintf(out, "event: %s\ndata: ", event)
		e := json.NewEncoder(out)
		e.SetEscapeHTML(false)
		_ = e.Encode(data) // Flush reports a client that is gone
		fmt.Fprint(out, "\n")
		return control.Flush() == nil
	}
	pause, shown := leastPause, ""
	var pace pace
	for open := send("same", ""); open; {
		select {
		case <-time.After(pause):
		case <-v.r.Context().Done():
			return nil
		case <-v.c.o.Stopping.Done():
			return nil
		}
		if known := v.identify() == nil; !known {
			send("login", "")
			break
		}
		began := time.Now()
		html, err := w.livePart(v)
		pause = pace.after(time.Since(began), w.slowest)
		switch {
		case errors.Is(err, errUnchanged), err == nil && html == shown:
			open = send("same", "")
		case err != nil:
			v.seen = ""
			open = send("problem", sentence(err.Error()))
		default:
			shown = html
			open = send("page", html)
		}
	}
	return nil
}

func (w *view) livePart(v *visit) (string, error) {
	data, err := w.look(v)
	if err != nil {
		return "", err
	}
	var html strings.Builder
	err = templateOf(w.name).ExecuteTemplate(&html, "live", w.page(v, data))
	return html.String(), err
}

// pace has the times that the last updates took. The shortest is closest to their processor time: the others have also waited.
type pace struct{ took []time.Duration }

const paceUpdates = 6

// after returns the pause after an update. The first pauses are short, because one slow update says little.
func (p *pace) after(took, slowest time.Duration) time.Duration {
	p.took = append(p.took[max(0, len(p.took)+1-paceUpdates):], took)
	return min(leastPause+restFactor*slices.Min(p.took), leastPause<<len(p.took), slowest)
}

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
	// maxStreams limits the open event streams, so that most connections of the HTTP port stay free for health probes
	// and metrics scrapes.
	maxStreams = 32
	// pauseFactor sets the pause after a page update, as a multiple of the time that the update took. The goal is that
	// an open page uses less than 1% of a core. The factor is well above 100 because garbage collection makes an update
	// cost several times its measured time.
	pauseFactor = 400
	// minPause is added to every pause. It covers the costs that are not measured, such as authentication and the
	// write.
	minPause  = time.Second
	eventTime = 30 * time.Second // the write timeout for one event
)

// errUnchanged is returned by a view during a live update if the view knows that its output has not changed.
var errUnchanged = errors.New("nothing has changed")

// serveEvents sends the live part of a page as a server-sent event whenever it has changed. The data of an event is a
// JSON string: HTML for "page", and a sentence for "problem". The event "login" means that the session has ended.
func (w *view) serveEvents(out http.ResponseWriter, v *visit) error {
	select {
	case v.c.streams <- struct{}{}:
		defer func() { <-v.c.streams }()
	default:
		return &statusError{http.StatusTooManyRequests, "too many live pages are open"}
	}
	control := http.NewResponseController(out)
	_ = control.SetReadDeadline(time.Time{}) // the server's read timeout would cancel the request's context
	out.Header().Set("Content-Type", "text/event-stream")
	out.Header().Set("X-Accel-Buffering", "no")
	send := func(event, data string) bool {
		_ = control.SetWriteDeadline(time.Now().Add(eventTime))
		fmt.Fprintf(out, "event: %s\ndata: ", event)
		e := json.NewEncoder(out)
		e.SetEscapeHTML(false)
		_ = e.Encode(data) // Flush reports a disconnected client
		fmt.Fprint(out, "\n")
		return control.Flush() == nil
	}
	valid, forget := v.c.o.Security.Guard.WatchRequest(v.r, v.id)
	defer forget()

	pause, shown := minPause, ""
	var pace pace
	for open := send("same", ""); open; {
		select {
		case <-time.After(pause):
		case <-valid.Done(): // The credential was revoked, or the browser has left.
			if v.r.Context().Err() == nil {
				send("login", "")
			}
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
		pause = pace.after(time.Since(began), w.maxPause)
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
	data, err := w.load(v)
	if err != nil {
		return "", err
	}
	var html strings.Builder
	err = templateOf(w.name).ExecuteTemplate(&html, "live", w.page(v, data))
	return v.finish(html.String()), err
}

// pace holds the durations of the latest page updates. The shortest duration is the best estimate of an update's CPU
// time, because the longer ones include waiting.
type pace struct{ took []time.Duration }

const paceUpdates = 6

// after records the duration of an update and returns how long to pause before the next one. The first few pauses are
// capped, because a single slow update is not representative.
func (p *pace) after(took, maxPause time.Duration) time.Duration {
	p.took = append(p.took[max(0, len(p.took)+1-paceUpdates):], took)
	return min(minPause+pauseFactor*slices.Min(p.took), minPause<<len(p.took), maxPause)
}

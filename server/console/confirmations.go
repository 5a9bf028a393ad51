package console

// A confirmation page carries a ticket. The ticket binds the confirmation to the preview on that page, and works once.

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// maxTickets limits the confirmation pages that a broker remembers. An older page asks again.
const maxTickets = 1024

// ticket is the broker's record of one confirmation page.
type ticket struct {
	digest  [sha256.Size]byte // see ticketDigest
	consent operations.Consent
	used    bool // guarded by tickets.mu

	// The request that uses the ticket sets next or err, unless it asks again, and then closes done.
	done chan struct{}
	next string // the URL of the page with the result
	err  error
}

// tickets holds the newest tickets by their random keys.
type tickets struct {
	mu    sync.Mutex // guards all fields
	byKey map[string]*ticket
	order []string // the keys, oldest first
}

// ticketDigest covers the visitor, the action and the hidden fields of a confirmation page.
func (a *action) ticketDigest(v *visit, request, pinned string) [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", v.token(), a.name, request, pinned))
}

func (all *tickets) issue(digest [sha256.Size]byte, consent operations.Consent) (key string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byKey == nil {
		all.byKey = map[string]*ticket{}
	}
	if len(all.order) == maxTickets {
		delete(all.byKey, all.order[0])
		all.order = all.order[1:]
	}
	key = rand.Text()
	all.byKey[key] = &ticket{digest: digest, consent: consent, done: make(chan struct{})}
	all.order = append(all.order, key)
	return key
}

// redeem returns the ticket of a confirmation, or nil, and whether this is its first use.
func (all *tickets) redeem(key string, digest [sha256.Size]byte) (t *ticket, first bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	t = all.byKey[key]
	if t == nil || t.digest != digest {
		return nil, false
	}
	first = !t.used
	t.used = true
	return t, first
}

// errOutdated means that an action would now do more than its preview has shown, or something else.
var errOutdated = errors.New("the effect has changed since the preview")

// confirm applies an action whose confirmation page was submitted. A repeated submission gets the first one's result.
func (a *action) confirm(w http.ResponseWriter, v *visit, in url.Values) error {
	posted := v.r.PostForm
	digest := a.ticketDigest(v, posted.Get("request"), posted.Get("pinned"))
	t, first := v.c.tickets.redeem(posted.Get("ticket"), digest)
	if t == nil {
		a.askAgain(w, v, in, nil, "This page was too old to be confirmed. Check the preview, and confirm again.")
		return nil
	}

	var c *Change
	if first {
		c = a.apply(v, in, t)
	}
	select {
	case <-t.done:
	case <-v.r.Context().Done():
		return v.r.Context().Err()
	}

	switch {
	case t.next != "":
		redirect(w, v.r, t.next, http.StatusSeeOther)
	case t.err != nil:
		a.show(w, v, question{in: in, change: c, err: t.err})
	default:
		a.askAgain(w, v, in, t, "Nothing was changed, because the effect is no longer the one that you confirmed. "+
			"Check the new preview.")
	}
	return nil
}

// apply executes an action within the consent of a ticket, and stores the result in the ticket.
func (a *action) apply(v *visit, in url.Values, t *ticket) *Change {
	defer close(t.done)

	// A browser abandons its request when the user clicks again or leaves. The action must not stop halfway.
	confirmed := *v
	confirmed.r = v.r.WithContext(context.WithoutCancel(v.r.Context()))
	confirmed.consent, confirmed.pinned = &t.consent, v.r.PostForm.Get("pinned")
	c, err := a.execute(&confirmed, in, true)

	switch {
	case errors.Is(err, errOutdated):
	case err != nil:
		t.err = err
	case strings.Contains(c.back, "?"):
		t.next = c.back + "&done=" + v.c.notices.add(v.id.Principal, c.Done)
	default:
		t.next = c.back + "?done=" + v.c.notices.add(v.id.Principal, c.Done)
	}
	return c
}

// askAgain shows a new preview. The argument previous is the ticket of the last one, or nil.
func (a *action) askAgain(w http.ResponseWriter, v *visit, in url.Values, previous *ticket, why string) {
	c, err := a.execute(v, in, false)
	a.show(w, v, question{in: in, change: c, err: err, previous: previous, why: why})
}

// dependsOn names a fact that must be the same at the confirmation. A change that names none, and does not call
// deletes, depends on its sentence and its table.
func (c *Change) dependsOn(fact ...any) {
	c.ownScope = true
	c.scope.Depends(fact...)
}

// deletes gives the number of messages that the change deletes, or operations.Unknown.
func (c *Change) deletes(messages int64) {
	c.ownScope = true
	c.scope.Deletes("", messages)
}

// completeScope adds what every confirmation depends on. A topic or queue of the same name is not the same one.
func (c *Change) completeScope(v *visit, in url.Values) {
	if !c.ownScope {
		c.scope.Depends(c.Says, c.Rows, c.More)
	}
	topic := v.topic(strings.TrimSpace(in.Get("topic")))
	queue := v.c.o.Node().Image().Queue(vhostOf(in), in.Get("queue"))
	for _, t := range []*meta.Topic{topic, queue} {
		if t != nil {
			c.scope.Depends(t.ID)
		}
	}
}

// pin returns the result of compute in a preview, and that same result at the confirmation. The action then does what
// was shown, even if compute would now give something else. The value travels in the page. An action has at most one.
func pin[T any](v *visit, compute func() (T, error)) (value T, err error) {
	if v.consent != nil {
		err = json.Unmarshal([]byte(v.pinned), &value)
		return value, err
	}
	if value, err = compute(); err != nil {
		return value, err
	}
	text, err := json.Marshal(value)
	v.pinned = string(text)
	return value, err
}

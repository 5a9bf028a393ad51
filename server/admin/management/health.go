package management

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// unavailable returns an error with status 503. Failed health checks also use this status.
func unavailable(reason string) error { return &httpError{http.StatusServiceUnavailable, reason} }

var healthy = object{"status": "ok"}

// checkAlarms fails while the disk of a broker is full.
func (a *handlers) checkAlarms(*http.Request) (any, error) {
	for _, b := range a.brokers() {
		if a.Node.DiskFull(b.ID) {
			return nil, unavailable("the disk of " + nodeName(b.ID) + " is full")
		}
	}
	return healthy, nil
}

// checkLocalAlarms fails while the disk of this broker is full.
func (a *handlers) checkLocalAlarms(*http.Request) (any, error) {
	if a.Node.DiskFull(a.Node.Self()) {
		return nil, unavailable("the disk of " + nodeName(a.Node.Self()) + " is full")
	}
	return healthy, nil
}

func (a *handlers) checkReady(*http.Request) (any, error) {
	if err := a.Node.Ready(); err != nil {
		return nil, unavailable(err.Error())
	}
	return healthy, nil
}

// checkCritical fails if queues would lose their majority without this broker.
func (a *handlers) checkCritical(r *http.Request) (any, error) {
	img, self := a.Node.Image(), a.Node.Self()
	if len(img.Brokers) == 1 {
		return object{"status": "ok", "reason": "single node cluster"}, nil
	}
	if s := a.Node.Surveys.Safety(r.Context()).Of(self); !s.CanStop {
		return nil, unavailable("this broker cannot stop yet: " + s.Reason)
	}
	var critical []string // the topic of each partition with two replicas, which always needs both
	for t := range img.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if _, here := p.OnNode(self); here && len(p.Replicas) == 2 {
				critical = append(critical, t.Name)
			}
		}
	}
	if len(critical) > 0 {
		return nil, unavailable(strconv.Itoa(len(critical)) + " partitions would lose their majority without this broker, topic " + critical[0] + " among them")
	}
	return healthy, nil
}

// checkPort fails if no listener of this broker has the port.
func (a *handlers) checkPort(r *http.Request) (any, error) {
	port, err := strconv.Atoi(pathValue(r, "port"))
	if err != nil {
		return nil, badRequest("the port must be a number")
	}
	if !slices.ContainsFunc(a.ownListeners(), func(l Listener) bool { return l.Port == port }) {
		return nil, unavailable("No active listener")
	}
	return object{"status": "ok", "port": port}, nil
}

func (a *handlers) ownListeners() []Listener {
	if b := a.Node.Image().Brokers[a.Node.Self()]; b != nil {
		return a.listenersOf(b)
	}
	return nil
}

// checkProtocol fails if this broker does not serve the protocol in the path. The protocols amqps, amqp/ssl and https
// require a TLS listener.
func (a *handlers) checkProtocol(r *http.Request) (any, error) {
	name := strings.ToLower(pathValue(r, "protocol"))
	if slices.Contains([]string{"amqp", "amqp091", "amqp0-9-1", "http", "kafka"}, name) {
		return healthy, nil
	}
	if name == "amqps" {
		name = "amqp/ssl"
	}
	if !slices.ContainsFunc(a.ownListeners(), func(l Listener) bool { return l.Protocol == name }) {
		return nil, unavailable("No active listener")
	}
	return healthy, nil
}

// checkCertificates fails if the certificate of a listener expires within the time that the path gives.
func (a *handlers) checkCertificates(r *http.Request) (any, error) {
	days := map[string]int{"days": 1, "weeks": 7, "months": 30, "years": 365}[pathValue(r, "unit")]
	within, err := strconv.ParseUint(pathValue(r, "within"), 10, 16)
	if err != nil || days == 0 {
		return nil, badRequest("the time must be a number of days, weeks, months or years")
	}
	listener, expiry := a.Guard.FirstExpiry()
	if listener != "" && expiry.Before(time.Now().AddDate(0, 0, int(within)*days)) {
		return nil, unavailable("the certificate of listener " + listener + " expires at " + expiry.UTC().Format(time.RFC3339))
	}
	return healthy, nil
}

// checkAlive fails if the virtual host does not exist or this broker is not ready.
func (a *handlers) checkAlive(r *http.Request) (any, error) {
	if _, err := a.vhostOf(r); err != nil {
		return nil, err
	}
	return a.checkReady(r)
}

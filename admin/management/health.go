package management

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// unwell is the answer of a health check that fails: status 503, and the reason.
func unwell(reason string) error { return &failure{http.StatusServiceUnavailable, reason} }

var well = object{"status": "ok"}

// checkAlarms fails while the disk of a broker is full.
func (a *handlers) checkAlarms(*http.Request) (any, error) {
	for _, b := range a.brokers() {
		if a.Node.DiskFull(b.ID) {
			return nil, unwell("the disk of " + nodeName(b.ID) + " is full")
		}
	}
	return well, nil
}

// checkLocalAlarms fails while the disk of this broker is full.
func (a *handlers) checkLocalAlarms(*http.Request) (any, error) {
	if a.Node.DiskFull(a.Node.Self()) {
		return nil, unwell("the disk of " + nodeName(a.Node.Self()) + " is full")
	}
	return well, nil
}

func (a *handlers) checkReady(*http.Request) (any, error) {
	if err := a.Node.Ready(); err != nil {
		return nil, unwell(err.Error())
	}
	return well, nil
}

// checkCritical fails if queues would lose their majority without this broker.
func (a *handlers) checkCritical(*http.Request) (any, error) {
	img, self := a.Node.Image(), a.Node.Self()
	if len(img.Brokers) == 1 {
		return object{"status": "ok", "reason": "single node cluster"}, nil
	}
	critical := []object{}
	for _, t := range img.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if _, here := p.OnNode(self); !here || len(p.Replicas) == 1 {
				continue
			}
			others := 0
			for _, id := range a.Node.InSync(t.ID, p.ID) {
				if id != self && a.Node.Alive(id) {
					others++
				}
			}
			if others <= len(p.Replicas)/2 {
				critical = append(critical, object{"name": t.Name, "partition": p.ID, "type": declared(t).Type()})
			}
		}
	}
	if len(critical) > 0 {
		return nil, unwell(strconv.Itoa(len(critical)) + " partitions would lose their majority without this broker, topic " + critical[0]["name"].(string) + " among them")
	}
	return well, nil
}

// checkPort fails if no listener of this broker has the port.
func (a *handlers) checkPort(r *http.Request) (any, error) {
	port, err := strconv.Atoi(part(r, "port"))
	if err != nil {
		return nil, badRequest("the port is a number")
	}
	if !slices.ContainsFunc(a.ownListeners(), func(l Listener) bool { return l.Port == port }) {
		return nil, unwell("No active listener")
	}
	return object{"status": "ok", "port": port}, nil
}

func (a *handlers) ownListeners() []Listener {
	if b := a.Node.Image().Brokers[a.Node.Self()]; b != nil {
		return a.listenersOf(b)
	}
	return nil
}

// checkProtocol fails if this broker does not serve a protocol. The names of the encrypted variants ask for TLS.
func (a *handlers) checkProtocol(r *http.Request) (any, error) {
	name := strings.ToLower(part(r, "protocol"))
	if slices.Contains([]string{"amqp", "amqp091", "amqp0-9-1", "http", "kafka"}, name) {
		return well, nil
	}
	if name == "amqps" {
		name = "amqp/ssl"
	}
	if !slices.ContainsFunc(a.ownListeners(), func(l Listener) bool { return l.Protocol == name }) {
		return nil, unwell("No active listener")
	}
	return well, nil
}

// checkCertificates fails if the certificate of a listener expires within the time that the path gives.
func (a *handlers) checkCertificates(r *http.Request) (any, error) {
	days := map[string]int{"days": 1, "weeks": 7, "months": 30, "years": 365}[part(r, "unit")]
	within, err := strconv.ParseUint(part(r, "within"), 10, 16)
	if err != nil || days == 0 {
		return nil, badRequest("the time is a number of days, weeks, months or years")
	}
	listener, expiry := a.Guard.FirstExpiry()
	if listener != "" && expiry.Before(time.Now().AddDate(0, 0, int(within)*days)) {
		return nil, unwell("the certificate of listener " + listener + " expires at " + expiry.UTC().Format(time.RFC3339))
	}
	return well, nil
}

// checkAlive fails if this broker serves no clients of a virtual host.
func (a *handlers) checkAlive(r *http.Request) (any, error) {
	if _, err := a.vhostOf(r); err != nil {
		return nil, err
	}
	return a.checkReady(r)
}

package admin

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/usage"
)

// reportUsage serves api.UsagePath. A client sees the virtual hosts that it may describe.
func (s *Server) reportUsage(w http.ResponseWriter, r *http.Request) {
	q, err := usageQuery(r.URL.Query())
	if err != nil {
		writeText(w, http.StatusBadRequest, err.Error()+"\n")
		return
	}

	// The permission comes first, so that a stranger does not learn which virtual hosts exist.
	id, guard := auth.IdentityOfRequest(r), s.o.Guard
	visible := func(vhost string) bool {
		return !guard.Checks(id) || guard.Permits(id, auth.OnVHost(kmsg.ACLOperationDescribe, vhost))
	}
	asked := q.VHost
	if asked == "" {
		asked = id.Home()
	}
	if !visible(asked) {
		writeText(w, http.StatusForbidden,
			fmt.Sprintf("%s may not do this; it needs Describe on the cluster of vhost '%s'\n", id.LocalName(), asked))
		return
	}

	service := s.o.Usage()
	if service == nil {
		writeText(w, http.StatusServiceUnavailable, "the broker is starting\n")
		return
	}
	report, err := service.Report(r.Context(), q, visible)
	switch {
	case errors.Is(err, usage.ErrTooManyRows):
		writeText(w, http.StatusBadRequest, err.Error()+"\n")
	case err != nil:
		writeText(w, http.StatusServiceUnavailable, err.Error()+"\n")
	case q.VHost != "" && len(report.VHosts) == 0 && !guard.Metadata().HasVHost(q.VHost):
		writeText(w, http.StatusNotFound, fmt.Sprintf("there is no vhost '%s'\n", q.VHost))
	default:
		writeCompact(w, report)
	}
}

// checkLimit serves api.LimitCheckPath.
func (s *Server) checkLimit(w http.ResponseWriter, r *http.Request) {
	img, query := s.o.Guard.Metadata(), r.URL.Query()
	limit := meta.Parameter{
		Component: meta.VHostLimit, VHost: query.Get("vhost"), Name: query.Get("name"), Value: query.Get("value"),
	}
	if _, _, err := meta.Apply(img, img.Version+1, meta.SetParameters{Changes: []meta.Parameter{limit}}); err != nil {
		writeText(w, http.StatusBadRequest, err.Error()+"\n")
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func usageQuery(values url.Values) (q api.UsageQuery, err error) {
	q = api.UsageQuery{VHost: values.Get("vhost"), Daily: values.Get("daily") == "true"}
	if q.Since, err = usageTime(values, "since"); err != nil {
		return q, err
	}
	if q.Until, err = usageTime(values, "until"); err != nil {
		return q, err
	}
	if !q.Until.IsZero() && !q.Since.Before(q.Until) {
		return q, errors.New("the period must begin before it ends")
	}
	return q, nil
}

func usageTime(values url.Values, name string) (time.Time, error) {
	text := values.Get(name)
	if text == "" {
		return time.Time{}, nil
	}
	for _, layout := range []string{time.DateOnly, time.RFC3339} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("%s must be a date such as 2027-01-31, or a time in RFC 3339", name)
}

package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
)

// scrapeLog logs the errors of a scrape. It ignores those of a scrape that was abandoned, which repeat for every
// metric.
type scrapeLog struct{ log *slog.Logger }

// Println implements promhttp.Logger.
func (l scrapeLog) Println(v ...any) {
	abandoned := func(x any) bool {
		err, _ := x.(error)
		return errors.Is(err, context.Canceled) || errors.Is(err, http.ErrHandlerTimeout)
	}
	if !slices.ContainsFunc(v, abandoned) {
		l.log.Warn("Serving metrics", "err", strings.TrimSpace(fmt.Sprintln(v...)))
	}
}

package admin

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
)

const profilesRoot = "/debug/pprof/"

// serveProfile uses net/http/pprof if the program imports it, as the command line does. This package must not, because
// the import adds routes to http.DefaultServeMux in every application that embeds a broker. Other programs get the
// runtime's profiles, without deltas and symbol lookups.
func serveProfile(w http.ResponseWriter, r *http.Request) {
	if h, pattern := http.DefaultServeMux.Handler(r); strings.Contains(pattern, profilesRoot) {
		h.ServeHTTP(w, r)
		return
	}
	switch name := strings.TrimPrefix(r.URL.Path, profilesRoot); {
	case name == "":
		for _, p := range pprof.Profiles() {
			fmt.Fprintln(w, p.Name())
		}
	case name == "cmdline":
		writeText(w, http.StatusOK, strings.Join(os.Args, "\x00"))
	case name == "profile":
		recordProfile(w, r, "30", pprof.StartCPUProfile, pprof.StopCPUProfile)
	case name == "trace":
		recordProfile(w, r, "1", trace.Start, trace.Stop)
	case pprof.Lookup(name) == nil || r.FormValue("seconds") != "":
		writeText(w, http.StatusNotFound, "this profile is unknown, or the program must import net/http/pprof\n")
	default:
		if r.FormValue("gc") == "1" {
			runtime.GC()
		}
		debug, _ := strconv.Atoi(r.FormValue("debug"))
		_ = pprof.Lookup(name).WriteTo(w, debug) // fails only if the client has disconnected
	}
}

func recordProfile(w http.ResponseWriter, r *http.Request, seconds string, start func(io.Writer) error, stop func()) {
	length, err := time.ParseDuration(cmp.Or(r.FormValue("seconds"), seconds) + "s")
	if err != nil || length <= 0 || length >= writeTimeout {
		writeText(w, http.StatusBadRequest, fmt.Sprintf("seconds must be between 0 and %v\n", writeTimeout.Seconds()))
		return
	}
	if err := start(w); err != nil {
		writeText(w, http.StatusInternalServerError, err.Error()+"\n")
		return
	}
	defer stop()
	_ = retry.Sleep(r.Context(), length)
}

package admin

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
)

// maxLagPartitions limits how many partitions one request for lag history may name.
const maxLagPartitions = 100

func (s *Server) pulse(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	now := s.o.Counters(query.Get("queue"))
	p := s.o.History.Pulse(now, query.Get("curves") == "true", query.Get("topics") == "true")
	if query.Get("groups") == "true" {
		p.Groups = s.o.History.Lags()
	}
	if query.Get("memory") == "true" && s.o.Memory != nil {
		p.Memory = s.o.Memory()
	}
	p.Endpoints = s.troubledEndpoints()
	p.Queue = s.o.History.Queue(query.Get("queue"))
	if p.Queue == nil { // A queue that has been sleeping for long has no history.
		p.Queue = currentQueue(now, query.Get("queue"))
	}
	writeCompact(w, p)
}

func (s *Server) lagCurves(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	var parts []GroupPartition
	for _, name := range query["partition"] {
		topic, number, _ := strings.Cut(name, ":")
		id, err := strconv.ParseInt(number, 10, 32)
		if err != nil || len(parts) == maxLagPartitions {
			writeText(w, http.StatusBadRequest, "partition is TOPIC:PARTITION, at most "+strconv.Itoa(maxLagPartitions)+" times\n")
			return
		}
		parts = append(parts, GroupPartition{topic, int32(id)})
	}
	writeCompact(w, s.o.History.Lag(query.Get("group"), parts))
}

// writeCompact responds with JSON on one line, because indentation would put each sample on its own line.
func writeCompact(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // fails only if the client has disconnected
}

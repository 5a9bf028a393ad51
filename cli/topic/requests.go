package topic

import (
	"maps"
	"slices"
)

// A broker closes the connection if a request exceeds 512 KiB, and creates at most 10,000 partitions per request.
const (
	topicsPerRequest     = 500
	partitionsPerRequest = 10_000
	bytesPerRequest      = 256 << 10
)

// inRequests calls send with at most size topics at a time, and merges the responses. If a request fails, it
// returns the error together with the responses to the earlier requests, whose changes have taken effect.
func inRequests[M ~map[string]V, V any](topics []string, size int, send func([]string) (M, error)) (M, error) {
	all := M{}
	for part := range slices.Chunk(topics, max(size, 1)) {
		responses, err := send(part)
		if err != nil {
			return all, err
		}
		maps.Copy(all, responses)
	}
	return all, nil
}

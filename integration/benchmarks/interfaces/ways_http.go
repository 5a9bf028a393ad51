//go:build benchmarks

package interfaces

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
)

// request returns a way that sends a request such as "GET /api/queues". Without a body, it sends the job's input. A
// request with $ITEM is sent once for each item.
func request(line, body string) way {
	w := way{name: line}
	if strings.Contains(line+body, "$ITEM") {
		w.pace = RequestEach
		w.sample = requestSample
	}
	method, path, _ := strings.Cut(line, " ")
	w.run = func(ctx context.Context, j *job) error {
		return j.repeat(w.pace == RequestEach, func(i int) error {
			content := []byte(j.expand(body, i))
			if body == "" && method == http.MethodPost {
				content = j.input
			}
			_, err := j.send(ctx, method, j.expand(path, i), content)
			return err
		})
	}
	return w
}

func get(path string) way { return request("GET "+path, "") }

// action returns a way that submits a form of the console.
func action(name, fields string) way {
	w := request("POST /v1/console/do/"+name, fields)
	w.name = "console: " + name
	return w
}

// view returns a way that loads the data of a page of the console, and of the following pages.
func view(query string) way {
	w := pages("/v1/console/" + query)
	w.name = "console: " + query
	return w
}

// page returns a way that loads one page of the console as HTML.
func page(query string) way { return get("/console/" + query) }

// pages returns a way that follows the page numbers or the cursors of a path, which must have a query, to the end.
func pages(path string) way {
	return way{name: "GET " + path, run: func(ctx context.Context, j *job) error {
		for more := ""; ; {
			body, err := j.send(ctx, http.MethodGet, j.expand(path, 0)+more, nil)
			if err != nil {
				return err
			}
			var position struct {
				Page, Pages  int
				Cursor, Next string
			}
			if err := json.Unmarshal(body, &position); err != nil {
				return err
			}

			switch cursor := cmp.Or(position.Cursor, position.Next); {
			case cursor != "":
				more = "&cursor=" + url.QueryEscape(cursor)
			case position.Page < position.Pages:
				more = fmt.Sprint("&page=", position.Page+1)
			default:
				return nil
			}
		}
	}}
}

// send returns the body of the response, and also appends it to the job's output.
func (j *job) send(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	scheme := "http://"
	if j.closed {
		scheme = "https://"
	}
	r, err := http.NewRequestWithContext(ctx, method, scheme+j.broker().HTTPAddr+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	for _, consent := range []string{"X-Balsa-Console", "X-Balsa-Broker"} {
		r.Header.Set(consent, "yes")
	}
	if j.closed {
		r.SetBasicAuth(j.user, j.password)
	}

	response, err := j.web.Do(r)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("%s %s: %s: %.300s", method, path, response.Status, answer)
	}
	j.out.Write(answer)
	return answer, err
}

package management

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/internal/pattern"
)

// paginate applies the query parameters that every list supports: name (with use_regex), sort, sort_reverse, columns,
// page and page_size.
func paginate(ctx context.Context, list []object, query url.Values) (any, error) {
	list, envelope, err := selectPage(ctx, list, query, field)
	if err != nil {
		return nil, err
	}
	if columns := query.Get("columns"); columns != "" {
		for i, o := range list {
			list[i] = selectColumns(o, strings.Split(columns, ","))
		}
	}
	if list == nil {
		list = []object{}
	}
	if envelope == nil {
		return list, nil
	}
	envelope["items"] = list
	return envelope, nil
}

// selectPage filters and sorts the rows, and returns those of the requested page. The function field returns a field of
// a row. If the request names a page, the result envelope is the response without its items. Otherwise it is nil.
func selectPage[T any](ctx context.Context, rows []T, query url.Values, field func(T, string) any,
) (page []T, envelope object, err error) {
	total := len(rows)
	if name := query.Get("name"); name != "" {
		matches := func(s string) bool { return strings.Contains(s, name) }
		if query.Get("use_regex") == "true" {
			re, err := pattern.CompileSearch(name)
			if err != nil {
				return nil, nil, badRequest(fmt.Sprintf("the name is not a regular expression: %v", err))
			}
			matches = re.MatchString
		}
		var matching []T
		for _, row := range rows {
			if err := ctx.Err(); err != nil {
				return nil, nil, err
			}
			if matches(text(field(row, "name"))) {
				matching = append(matching, row)
			}
		}
		rows = matching
	}
	if by := query.Get("sort"); by != "" {
		rows = sortedBy(rows, func(row T) any { return field(row, by) })
	}
	if query.Get("sort_reverse") == "true" {
		slices.Reverse(rows)
	}
	number, size, paged, err := pageOf(query)
	if err != nil || !paged {
		return rows, nil, err
	}
	pages := max((len(rows)+size-1)/size, 1)
	if number > pages {
		return nil, nil, badRequest(fmt.Sprintf("page %d of %d does not exist", number, pages))
	}
	page = rows[(number-1)*size : min(number*size, len(rows))]
	return page, object{
		"item_count": len(page), "page": number, "page_size": size, "page_count": pages,
		"filtered_count": len(rows), "total_count": total,
	}, nil
}

// sortedBy returns the rows in a stable order of their keys. It computes each key once.
func sortedBy[T any](rows []T, key func(T) any) []T {
	keys, order := make([]any, len(rows)), make([]int, len(rows))
	for i, row := range rows {
		keys[i], order[i] = key(row), i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Or(compare(keys[a], keys[b]), a-b) })
	sorted := make([]T, len(rows))
	for i, from := range order {
		sorted[i] = rows[from]
	}
	return sorted
}

// pageOf returns the requested page. The page size is 100 by default and at most 500.
func pageOf(query url.Values) (number, size int, paged bool, err error) {
	if query.Get("page") == "" {
		return 0, 0, false, nil
	}
	size = 100
	number, err = strconv.Atoi(query.Get("page"))
	if s := query.Get("page_size"); err == nil && s != "" {
		size, err = strconv.Atoi(s)
	}
	if err != nil || number < 1 || size < 1 || size > 500 {
		return 0, 0, false, badRequest("page must be at least 1, and page_size from 1 to 500")
	}
	return number, size, true, nil
}

// field returns the field at a dotted path, such as owner_pid_details.name.
func field(o object, path string) any {
	for {
		name, rest, deeper := strings.Cut(path, ".")
		v := o[name]
		if value, ok := v.(lazy); ok {
			v = value()
		}
		if !deeper {
			return v
		}
		o, _ = v.(object)
		path = rest
	}
}

// selectColumns returns a copy of o that has only these fields.
func selectColumns(o object, columns []string) object {
	out := object{}
	for _, path := range columns {
		v := field(o, path)
		if v == nil {
			continue
		}
		into := out
		names := strings.Split(path, ".")
		for _, name := range names[:len(names)-1] {
			next, ok := into[name].(object)
			if !ok {
				next = object{}
				into[name] = next
			}
			into = next
		}
		into[names[len(names)-1]] = v
	}
	return out
}

// compare orders numbers by value, and everything else as text.
func compare(a, b any) int {
	if x, ok := number(a); ok {
		if y, ok := number(b); ok {
			return cmp.Compare(x, y)
		}
	}
	return strings.Compare(text(a), text(b))
}

func text(v any) string {
	if s, ok := v.(string); ok {
		return s
	}
	return fmt.Sprint(v)
}

func number(v any) (float64, bool) {
	switch v := v.(type) {
	case int:
		return float64(v), true
	case int32:
		return float64(v), true
	case int64:
		return float64(v), true
	case uint64:
		return float64(v), true
	case float64:
		return v, true
	}
	return 0, false
}

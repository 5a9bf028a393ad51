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
	total := len(list)
	if name := query.Get("name"); name != "" {
		matches := func(s string) bool { return strings.Contains(s, name) }
		if query.Get("use_regex") == "true" {
			re, err := pattern.CompileSearch(name)
			if err != nil {
				return nil, badRequest(fmt.Sprintf("the name is not a regular expression: %v", err))
			}
			matches = re.MatchString
		}
		list = slices.DeleteFunc(list, func(o object) bool { return ctx.Err() != nil || !matches(fmt.Sprint(o["name"])) })
		if err := ctx.Err(); err != nil {
			return nil, err
		}
	}
	if by := query.Get("sort"); by != "" {
		slices.SortStableFunc(list, func(a, b object) int { return compare(field(a, by), field(b, by)) })
	}
	if query.Get("sort_reverse") == "true" {
		slices.Reverse(list)
	}
	number, size, paged, err := pageOf(query)
	if err != nil {
		return nil, err
	}
	filtered, pages := len(list), 1
	if paged {
		pages = max((filtered+size-1)/size, 1)
		if number > pages {
			return nil, badRequest(fmt.Sprintf("page %d of %d does not exist", number, pages))
		}
		list = list[min((number-1)*size, filtered):min(number*size, filtered)]
	}
	if columns := query.Get("columns"); columns != "" {
		for i, o := range list {
			list[i] = selectColumns(o, strings.Split(columns, ","))
		}
	}
	if list == nil {
		list = []object{}
	}
	if !paged {
		return list, nil
	}
	return object{
		"items": list, "item_count": len(list), "page": number, "page_size": size, "page_count": pages, "filtered_count": filtered, "total_count": total,
	}, nil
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
	return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b))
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

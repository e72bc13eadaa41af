package management

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
)

// An object is one item of an answer. It is a map, because callers select and sort by the
// names of its fields.
type object map[string]any

// A lister returns the objects that match all names in the request's path.
type lister func(*admin.Request) ([]object, error)

const (
	pageSizeDefault = 100
	pageSizeMax     = 500
	// Each column is looked up in every item, and the filter runs on every name.
	columnsMax     = 200
	filterBytesMax = 1 << 10
)

// rows are the items of a list. An object takes much more memory than what it shows, so a long list
// makes each only when it is needed.
type rows struct {
	count int
	at    func(i int) object
}

// one answers with the single object that the path names.
func one(list lister) admin.Handler {
	return func(r *admin.Request) (any, error) {
		items, err := list(r)
		if err != nil || len(items) == 0 {
			return nil, cmp.Or(err, errNotFound)
		}
		columns, err := columnsOf(r)
		return items[0].only(columns), err
	}
}

// many answers with a list, or with one page of it.
func many(list lister) admin.Handler {
	return manyRows(func(r *admin.Request) (rows, error) {
		items, err := list(r)
		return rows{len(items), func(i int) object { return items[i] }}, err
	})
}

// manyRows is many for objects that are made on demand.
func manyRows(list func(*admin.Request) (rows, error)) admin.Handler {
	return func(r *admin.Request) (any, error) {
		all, err := list(r)
		if err != nil {
			return nil, err
		}
		columns, err := columnsOf(r)
		if err != nil {
			return nil, err
		}
		order := all.sorted(r.Query("sort"))
		if r.Query("sort_reverse") == "true" {
			slices.Reverse(order)
		}
		if r.Query("page") != "" {
			return page(r, all, order, columns)
		}
		return admin.List{Count: len(order), At: func(i int) any { return all.at(order[i]).only(columns) }}, nil
	}
}

// sorted returns the indexes of the rows in the order of a field, which may be empty.
func (all rows) sorted(field string) []int {
	order := make([]int, all.count)
	for i := range order {
		order[i] = i
	}
	if field == "" {
		return order
	}
	path := strings.Split(field, ".")
	values := make([]any, all.count)
	for i := range values {
		values[i] = all.at(i).at(path)
	}
	slices.SortStableFunc(order, func(a, b int) int { return compare(values[a], values[b]) })
	return order
}

func nothing(*admin.Request) ([]object, error) { return nil, nil }

// page filters by ?name= and returns one page.
func page(r *admin.Request, all rows, order []int, columns [][]string) (any, error) {
	number, numberErr := strconv.Atoi(r.Query("page"))
	size, sizeErr := strconv.Atoi(cmp.Or(r.Query("page_size"), strconv.Itoa(pageSizeDefault)))
	if numberErr != nil || sizeErr != nil || number < 1 || size < 1 || size > pageSizeMax {
		return nil, fmt.Errorf("%w: page must be at least 1, and page_size from 1 to %d", admin.ErrBadQuery, pageSizeMax)
	}
	pattern := r.Query("name")
	if len(pattern) > filterBytesMax {
		return nil, fmt.Errorf("%w: name may have at most %d bytes", admin.ErrBadQuery, filterBytesMax)
	}
	if r.Query("use_regex") != "true" {
		pattern = regexp.QuoteMeta(pattern)
	}
	if parsed, err := syntax.Parse(pattern, syntax.Perl); err == nil && catalog.PatternSize(parsed) > filterBytesMax {
		return nil, fmt.Errorf("%w: name may have at most %d characters with its repetitions written out", admin.ErrBadQuery, filterBytesMax)
	}
	filter, err := regexp.Compile("(?i)" + pattern)
	if err != nil {
		return nil, fmt.Errorf("%w: name: %w", admin.ErrBadQuery, err)
	}
	order = slices.DeleteFunc(order, func(i int) bool {
		name, _ := all.at(i)["name"].(string)
		return !filter.MatchString(name)
	})
	pages := (len(order) + size - 1) / size
	if number > max(pages, 1) {
		return nil, fmt.Errorf("%w: page %d is out of range; there are %d", admin.ErrBadQuery, number, pages)
	}
	shown := []object{}
	for _, i := range order[(number-1)*size : min(number*size, len(order))] {
		shown = append(shown, all.at(i).only(columns))
	}
	return object{
		"items": shown, "item_count": len(shown), "filtered_count": len(order), "total_count": all.count,
		"page": number, "page_count": pages, "page_size": size,
	}, nil
}

// columnsOf returns the paths of the fields that ?columns= names, or nil for all.
func columnsOf(r *admin.Request) (paths [][]string, _ error) {
	if r.Query("columns") == "" {
		return nil, nil
	}
	for column := range strings.SplitSeq(r.Query("columns"), ",") {
		paths = append(paths, strings.Split(column, "."))
		if len(paths) > columnsMax {
			return nil, fmt.Errorf("%w: at most %d columns are allowed", admin.ErrBadQuery, columnsMax)
		}
	}
	return paths, nil
}

// only returns an object with some of the fields, or with nil all of them.
func (o object) only(columns [][]string) object {
	if columns == nil {
		return o
	}
	part := object{}
	for _, path := range columns {
		if value := o.at(path); value != nil {
			part.put(path, value)
		}
	}
	return part
}

// at returns a nested field, or nil.
func (o object) at(path []string) any {
	if len(path) == 1 || o == nil {
		return o[path[0]]
	}
	inner, _ := o[path[0]].(object)
	return inner.at(path[1:])
}

func (o object) put(path []string, value any) {
	for _, key := range path[:len(path)-1] {
		inner, ok := o[key].(object)
		if !ok {
			inner = object{}
			o[key] = inner
		}
		o = inner
	}
	o[path[len(path)-1]] = value
}

// compare orders two values of one field. A missing value comes first.
func compare(a, b any) int {
	switch x, y := reflect.ValueOf(a), reflect.ValueOf(b); {
	case x.Kind() != y.Kind():
		return cmp.Compare(x.Kind(), y.Kind())
	case x.CanInt():
		return cmp.Compare(x.Int(), y.Int())
	case x.CanUint():
		return cmp.Compare(x.Uint(), y.Uint())
	}
	return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b))
}

func objectOf[V any](m map[string]V) object {
	o := make(object, len(m))
	for key, value := range m {
		o[key] = value
	}
	return o
}

func resource(d definitions.Resource) object {
	return object{
		"name": d.Name, "vhost": d.VHost, "type": d.Type, "durable": d.Durable, "auto_delete": d.AutoDelete,
		"arguments": objectOf(d.Arguments),
	}
}

// selects reports whether a placeholder of the route has this value, or the route lacks it.
func selects(r *admin.Request, place, value string) bool {
	return r.PathValue(place) == "" || r.PathValue(place) == value
}

// selectedVHosts returns the path's virtual host, or all that the user may see.
func selectedVHosts(r *admin.Request) (list []*catalog.VHost) {
	for v := range r.View.VHosts() {
		if !selects(r, "vhost", v.Name) {
			continue
		}
		if _, err := r.VHost(v.Name); err == nil {
			list = append(list, v)
		}
	}
	return list
}

// selectedStreams returns the path's stream, or all streams of the selected virtual hosts. It reserves
// the memory to describe them.
func selectedStreams(r *admin.Request) (list []*catalog.Stream, err error) {
	if r.PathValue("stream") != "" {
		stream, err := r.Stream()
		if err != nil {
			return nil, err
		}
		return []*catalog.Stream{stream}, nil
	}
	for _, v := range selectedVHosts(r) {
		list = slices.AppendSeq(list, r.View.StreamsOf(v.Name))
	}
	if err := r.Reserve(len(list) * admin.StreamBytes); err != nil {
		return nil, err
	}
	return list, nil
}

// checkStream returns an error if the path names a stream that does not exist.
func checkStream(r *admin.Request) (err error) {
	if r.PathValue("stream") != "" {
		_, err = r.Stream()
	}
	return err
}

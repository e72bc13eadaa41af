package differential

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

func path(parts ...string) string {
	text := "/api"
	for _, part := range parts {
		text += "/" + url.PathEscape(part)
	}
	return text
}

// call returns the status of a request, and the decoded body.
func (b Broker) call(ctx context.Context, user, method, path string, body object) (_ answer, result any) {
	var content io.Reader
	if body != nil {
		content = strings.NewReader(show(body))
	}
	request, err := http.NewRequestWithContext(ctx, method, b.Management+path, content)
	if err != nil {
		panic(err)
	}
	request.SetBasicAuth(user, user)
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return answer{code: failed, reason: err.Error()}, nil
	}
	defer response.Body.Close()
	if err := json.NewDecoder(response.Body).Decode(&result); err != nil && !errors.Is(err, io.EOF) {
		return answer{code: failed, reason: response.Status + ": " + err.Error()}, nil
	}
	refusal, _ := result.(object)
	return answer{code: strconv.Itoa(response.StatusCode), reason: get[string](refusal, "reason"), fields: map[string]string{}}, result
}

// inPath returns the name by which the management API knows an exchange.
func inPath(exchange string) string { return cmp.Or(exchange, "amq.default") }

func (s *side) overHTTP(ctx context.Context, step Step) answer {
	method, target, body := s.request(ctx, step)
	a, result := s.call(ctx, step.User, method, target, body)
	if a.code != "200" {
		return a
	}
	switch step.Action {
	case "publish":
		a.fields["routed"] = show(result)
	case "find-stream":
		describe(a.fields, "queues", result)
	case "find-exchange":
		describe(a.fields, "exchanges", result)
	case "list":
		items, _ := result.([]any)
		for _, item := range items {
			describe(a.fields, step.Name, item)
		}
	}
	return a
}

// request translates a step into a call.
func (s *side) request(ctx context.Context, step Step) (method, target string, body object) {
	in := func(section string) string { return path(section, s.vhost, step.Name) }
	exchange := path("exchanges", s.vhost, inPath(step.Name))
	switch step.Action {
	case "declare-stream":
		return http.MethodPut, in("queues"), step.With
	case "find-stream":
		return http.MethodGet, in("queues") + withoutStatistics, nil
	case "delete-stream":
		return http.MethodDelete, in("queues") + condition(step, "if-empty"), nil
	case "declare-super-stream":
		keys := strings.Join(get[[]string](step.With, "keys"), ",")
		return http.MethodPut, path("stream", "super-streams", s.vhost, step.Name), object{"binding-keys": keys, "arguments": step.streamArguments()}
	case "declare-exchange":
		return http.MethodPut, exchange, step.With
	case "find-exchange":
		return http.MethodGet, exchange + withoutStatistics, nil
	case "delete-exchange":
		return http.MethodDelete, exchange + condition(step, "if-unused"), nil
	case "bind":
		body = object{"routing_key": step.text("routing_key"), "arguments": object{}}
		maps.Copy(get[object](body, "arguments"), step.arguments())
		return http.MethodPost, s.bindingsPath(step), body
	case "unbind":
		return http.MethodDelete, s.bindingsPath(step) + "/" + url.PathEscape(s.propertiesKey(ctx, step)), nil
	case "publish":
		body = maps.Clone(step.With)
		body["payload_encoding"] = "string"
		return http.MethodPost, exchange + "/publish", body
	case "set-policy":
		return http.MethodPut, in("policies"), step.With
	case "delete-policy":
		return http.MethodDelete, in("policies"), nil
	case "set-operator-policy":
		return http.MethodPut, in("operator-policies"), step.With
	case "delete-operator-policy":
		return http.MethodDelete, in("operator-policies"), nil
	case "set-permission":
		return http.MethodPut, in("permissions"), step.With
	case "delete-permission":
		return http.MethodDelete, in("permissions"), nil
	case "set-topic-permission":
		return http.MethodPut, in("topic-permissions"), step.With
	case "delete-topic-permissions":
		return http.MethodDelete, in("topic-permissions"), nil
	case "list":
		if strings.HasSuffix(step.Name, "permissions") {
			return http.MethodGet, path("vhosts", s.vhost, step.Name), nil
		}
		return http.MethodGet, path(step.Name, s.vhost) + withoutStatistics, nil
	}
	panic("no such step: " + step.String())
}

// withoutStatistics makes RabbitMQ answer from its metadata. Its statistics are seconds old.
const withoutStatistics = "?disable_stats=true"

func condition(step Step, name string) string {
	if step.flag(name) {
		return "?" + name + "=true"
	}
	return ""
}

func (s *side) bindingsPath(step Step) string {
	if queue := step.text("queue"); queue != "" {
		return path("bindings", s.vhost, "e", inPath(step.Name), "q", queue)
	}
	return path("bindings", s.vhost, "e", inPath(step.Name), "e", inPath(step.text("exchange")))
}

// propertiesKey looks up the broker's own name for a binding, as a tool does before it deletes one.
func (s *side) propertiesKey(ctx context.Context, step Step) string {
	_, result := s.call(ctx, owner, http.MethodGet, s.bindingsPath(step), nil)
	items, _ := result.([]any)
	key := "absent"
	for _, item := range items {
		b, _ := item.(object)
		if b["routing_key"] == step.text("routing_key") && (key == "absent" || maps.EqualFunc(get[object](b, "arguments"), step.arguments(), sameJSON)) {
			key = get[string](b, "properties_key")
		}
	}
	return key
}

func sameJSON(a, b any) bool { return show(a) == show(b) }

// columns says for each list which fields name an item, and which others are compared. The rest
// are statistics and names of nodes.
var columns = map[string]struct{ name, compared []string }{
	"queues":            {[]string{"name"}, []string{"type", "durable", "auto_delete", "exclusive", "arguments", "policy", "operator_policy", "effective_policy_definition"}},
	"exchanges":         {[]string{"name"}, []string{"type", "durable", "auto_delete", "internal", "arguments", "policy"}},
	"bindings":          {[]string{"source", "destination_type", "destination", "routing_key"}, []string{"arguments"}},
	"policies":          {[]string{"name"}, []string{"pattern", "apply-to", "priority", "definition"}},
	"operator-policies": {[]string{"name"}, []string{"pattern", "apply-to", "priority", "definition"}},
	"permissions":       {[]string{"user"}, []string{"configure", "write", "read"}},
	"topic-permissions": {[]string{"user", "exchange"}, []string{"write", "read"}},
}

// describe adds an item of a list to fields.
func describe(fields map[string]string, list string, value any) {
	item, _ := value.(object)
	name := list
	for _, column := range columns[list].name {
		name += " " + show(item[column])
	}
	fields[name] += "listed " // once for each item of that name
	for _, column := range columns[list].compared {
		flatten(fields, name+part+column, item[column])
	}
}

// part separates the name of a field from that of the field that holds it.
const part = " / "

// flatten adds a value to fields. Each entry of a map is a field of its own, so that an intended
// difference in one entry hides none in another.
func flatten(fields map[string]string, name string, value any) {
	if entries, ok := value.(object); ok {
		for key, entry := range entries {
			fields[name+part+key] = show(entry)
		}
	} else if value != nil {
		fields[name] = show(value)
	}
}

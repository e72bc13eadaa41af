package admin

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/admin/router"
)

// TestOpenAPI_describesEveryRoute compares the description with the routes, in
// both directions. The page's own files are no part of the API.
func TestOpenAPI_describesEveryRoute(t *testing.T) {
	var description struct {
		Paths map[string]map[string]any `yaml:"paths"`
	}
	if err := yaml.Unmarshal(openAPI, &description); err != nil {
		t.Fatal(err)
	}
	var described []string
	served := []string{"POST /api/v1/definitions"} // package management adds it
	// ServeDeleted adds these.
	served = append(served, "GET /api/v1/deleted-streams", "POST /api/v1/deleted-streams/undelete", "POST /api/v1/deleted-streams/purge")
	served = append(served, "GET /api/v1/mirrors") // package mirror adds these
	for _, call := range []string{"create", "delete", "resume", "promote", "switch", "demote", "password"} {
		served = append(served, "POST /api/v1/mirrors/"+call)
	}
	served = append(served, "GET /api/v1/bucket") // package bucket adds these
	for _, call := range []string{"check", "hold", "verify", "resume", "off"} {
		served = append(served, "POST /api/v1/bucket/"+call)
	}
	for path, methods := range description.Paths {
		for method := range methods {
			if method != "parameters" {
				described = append(described, strings.ToUpper(method)+" "+path)
			}
		}
	}
	for _, r := range newFixture(t).server().routes {
		if r.Path != "/{$}" && !strings.HasPrefix(r.Path, "/page/") {
			served = append(served, r.Method+" "+strings.ReplaceAll(r.Path, "...}", "}"))
		}
		if len(router.Placeholders(r.Path)) > 0 {
			served = append(served, r.Method+" "+router.QueryPath(r.Path))
		}
	}
	for _, s := range served {
		if !slices.Contains(described, s) {
			t.Errorf("%s is served but openapi.yaml does not describe it", s)
		}
	}
	for _, d := range described {
		if !slices.Contains(served, d) {
			t.Errorf("openapi.yaml describes %s, which is not served", d)
		}
	}
	if len(served) < 10 {
		t.Errorf("only %d routes were compared", len(served))
	}
}

// TestOpenAPI_routesSayWhoMayCall: what needs no credentials is marked so, and all
// else has the tag that it needs.
func TestOpenAPI_routesSayWhoMayCall(t *testing.T) {
	var description struct {
		Paths map[string]map[string]yaml.Node `yaml:"paths"`
	}
	if err := yaml.Unmarshal(openAPI, &description); err != nil {
		t.Fatal(err)
	}
	for _, r := range newFixture(t).server().routes {
		node, ok := description.Paths[strings.ReplaceAll(r.Path, "...}", "}")][strings.ToLower(r.Method)]
		if !ok {
			continue
		}
		var operation struct {
			Security []any  `yaml:"security"`
			Tag      string `yaml:"x-tag"`
		}
		if err := node.Decode(&operation); err != nil {
			t.Fatal(err)
		}
		if open := operation.Security != nil; open != (r.Right == Anyone) {
			t.Errorf("%s %s: open to anyone is %v, openapi.yaml says %v", r.Method, r.Path, r.Right == Anyone, open)
		}
		if least := needs[r.Method+" "+r.Path]; operation.Tag != least {
			t.Errorf("%s %s needs the tag %q, openapi.yaml says %q", r.Method, r.Path, least, operation.Tag)
		}
	}
}

// TestOpenAPI_describesEveryField compares the schemas with the values that the
// API answers with or takes, in both directions.
func TestOpenAPI_describesEveryField(t *testing.T) {
	type schema struct {
		Ref        string               `yaml:"$ref"`
		Properties map[string]yaml.Node `yaml:"properties"`
	}
	var description struct {
		Components struct {
			Schemas map[string]schema `yaml:"schemas"`
		} `yaml:"components"`
	}
	if err := yaml.Unmarshal(openAPI, &description); err != nil {
		t.Fatal(err)
	}
	schemas := description.Components.Schemas
	// Generated clients use the released names.
	schemas["VerifyResult"] = schemas["Verdict"]
	schemas["TrackingEntry"] = schemas["Reference"]
	var compare func(name string, of reflect.Type, s schema)
	compare = func(name string, of reflect.Type, s schema) {
		fields := map[string]reflect.Type{}
		for _, f := range reflect.VisibleFields(of) {
			if tag, _, _ := strings.Cut(f.Tag.Get("json"), ","); tag != "" && tag != "-" {
				fields[tag] = f.Type
			}
		}
		for field, kind := range fields {
			node, ok := s.Properties[field]
			if !ok {
				t.Errorf("%s.%s is not in openapi.yaml", name, field)
				continue
			}
			var inner schema
			if err := node.Decode(&inner); err != nil {
				t.Fatal(err)
			}
			if inner.Ref != "" {
				inner = schemas[strings.TrimPrefix(inner.Ref, "#/components/schemas/")]
			}
			if kind.Kind() == reflect.Struct && kind != reflect.TypeFor[time.Time]() {
				compare(name+"."+field, kind, inner)
			}
		}
		for field := range s.Properties {
			if _, ok := fields[field]; !ok {
				t.Errorf("openapi.yaml has %s.%s, which nobody fills", name, field)
			}
		}
	}
	values := []any{
		Status{}, Stream{}, Bytes{}, Segment{}, Chunk{}, VerifyResult{}, Connection{}, Publisher{}, Consumer{}, CreateStream{}, LeaderRequest{}, Failure{}, Finding{},
		TrackingEntry{}, SetOffset{}, CopyOffset{}, MovedOffset{}, ExpireOffsets{}, Retention{}, TrimRequest{}, Trimmed{}, Disk{}, Certificate{}, Cluster{}, Problem{}, Health{}, Member{}, Joining{}, StopCheck{}, Replica{}, Balance{}, Move{}, Group{}, GroupMember{}, ActivateGroup{},
	}
	values = append(values, VHost{}, NewVHost{}, User{}, NewUser{}, Secret{}, UserTags{}, Permission{}, Patterns{}, TopicPermission{}, TopicPatterns{}) // access
	values = append(values, SuperStream{}, Partition{}, CreateSuperStream{}, Routed{}, TotalLag{}, ListedPolicy{}, PolicyRequest{}, PolicyEffect{}, Event{}, EventList{})
	values = append(values, GrowSuperStream{}, Grown{}, PartitionResults{}, PartitionResult{})
	for _, v := range values {
		of := reflect.TypeOf(v)
		compare(of.Name(), of, schemas[of.Name()])
	}
}

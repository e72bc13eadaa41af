package monitoring

import (
	"encoding/json"
	"os"
	"path/filepath"
)

// WriteDashboards writes one JSON file for each dashboard into a folder, and returns their paths.
func WriteDashboards(folder string) (paths []string, _ error) {
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return nil, err
	}
	for _, d := range []dashboard{overview(), oneStream(), oneSuperStream()} {
		text, err := json.MarshalIndent(d.model(), "", "  ")
		if err != nil {
			return nil, err
		}
		path := filepath.Join(folder, d.uid+".json")
		if err := os.WriteFile(path, append(text, '\n'), 0o644); err != nil {
			return nil, err
		}
		paths = append(paths, path)
	}
	return paths, nil
}

type dashboard struct {
	uid, title string
	variables  []variable
	panels     []panel // from left to right, row by row
}

// A variable lets the viewer choose a value of the label with the same name.
type variable struct {
	name         string
	from         string // the series that supply the values
	isMultiValue bool   // several values may be chosen, and at first all are
}

type panel struct {
	kind, title   string
	width, height int
	style         object // Grafana's defaults for the panel's fields
	queries       []query
}

type query struct{ legend, expr string }

// object is a part of Grafana's JSON model.
type object = map[string]any

// gridWidth is the number of columns in a Grafana dashboard.
const gridWidth = 24

var datasource = object{"type": "prometheus", "uid": "${datasource}"}

func chart(title, unit string, queries ...query) panel {
	return panel{"timeseries", title, gridWidth / 3, 8, object{"unit": unit, "min": 0}, queries}
}

// number shows the current value of an expression.
func number(title, unit, expr string) panel {
	return panel{"stat", title, gridWidth / 6, 3, object{"unit": unit, "color": object{"mode": "fixed", "fixedColor": "text"}}, []query{{title, expr}}}
}

// problem is a number that turns red unless it is 0.
func problem(title, expr string) panel {
	p := number(title, "short", expr)
	p.style["color"] = object{"mode": "thresholds"}
	// The first colour also applies if there is no data, so it must not be green.
	p.style["thresholds"] = object{"mode": "absolute", "steps": []object{{"color": "text", "value": nil}, {"color": "green", "value": 0}, {"color": "red", "value": 1}}}
	return p
}

func (d dashboard) model() object {
	variables := []object{{"name": "datasource", "type": "datasource", "query": "prometheus"}}
	for _, v := range d.variables {
		variables = append(variables, v.model())
	}
	var panels []object
	x := 0
	y := 0
	for i, p := range d.panels {
		panels = append(panels, p.model(i+1, x, y))
		x += p.width
		if x >= gridWidth {
			x = 0
			y += p.height
		}
	}
	tags := []string{"millrace"}
	return object{
		"uid": d.uid, "title": d.title, "tags": tags, "schemaVersion": 39, "refresh": "30s", "time": object{"from": "now-1h", "to": "now"},
		"links":      []object{{"type": "dashboards", "tags": tags, "keepTime": true, "includeVars": true}},
		"templating": object{"list": variables}, "panels": panels,
	}
}

func (v variable) model() object {
	const onTimeRangeChange, alphabetical = 2, 1
	m := object{
		"name": v.name, "type": "query", "datasource": datasource, "query": "label_values(" + v.from + ", " + v.name + ")",
		"refresh": onTimeRangeChange, "sort": alphabetical, "multi": v.isMultiValue, "includeAll": v.isMultiValue,
	}
	if v.isMultiValue { // .* also matches series that lack the label
		m["allValue"] = ".*"
		m["current"] = object{"text": "All", "value": "$__all"}
	}
	return m
}

func (p panel) model(id, x, y int) object {
	var targets []object
	for i, q := range p.queries {
		targets = append(targets, object{"refId": string(rune('A' + i)), "expr": q.expr, "legendFormat": q.legend, "instant": p.kind == "stat"})
	}
	return object{
		"id": id, "type": p.kind, "title": p.title, "datasource": datasource, "targets": targets,
		"gridPos": object{"x": x, "y": y, "w": p.width, "h": p.height}, "fieldConfig": object{"defaults": p.style, "overrides": []object{}},
	}
}

// Package management tests the HTTP APIs of real nodes: users, tenants, definitions, and odd names.
package management

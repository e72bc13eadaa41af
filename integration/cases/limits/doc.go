// Package limits tests the limits in docs/reference/limits.md, and clusters with many streams or a full load.
package limits

// Package timing tells a node's replicas the time, and wakes each when it is due.
//
// Clock is the source of time, which tests and the simulator replace. Keeper turns its
// readings into the cluster time. Timers serves the deadlines of all replicas with one
// system timer. Spacer keeps the syncs of a busy stream apart.
//
// The rules that decide between clocks that disagree are in segstore/plan.
package timing

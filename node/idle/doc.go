// Package idle gives unused memory back to the system.
//
// A load fills the buffer pools. Only garbage collections empty them, and a quiet node
// allocates too little to cause any. So a Watch forces collections once the load has ended.
// It never does so under load, when the buffers are needed. A trickle of messages is no load.
//
// The package does not limit memory. The memory alarm in package node does that.
package idle

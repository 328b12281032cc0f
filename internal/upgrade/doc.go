// Package upgrade converts the state that earlier releases have stored, so that the running code reads
// and writes one format. Only this package and the readers of data in users' systems know of releases.
//
// A new leader converts each pipeline before it assigns a task or answers a request, and a restore
// converts its backup. One Raft command stores a pipeline with its connectors and its Stamp. So a crash
// leaves each pipeline in either format, and the next leader continues.
//
// Earlier releases kept some choices only in a pipeline's connectors. Convert writes them into its
// definition, and changes no row. A choice that gives wrong results also becomes a stored.Correction,
// which Correct later applies as an ordinary edit.
//
// The previous release can run a converted pipeline, because it shares the cluster during a rolling
// upgrade. If its leader stores the pipeline again, the Stamp's Format is lost. Convert must therefore
// leave its own results unchanged.
//
// The Raft log and its snapshots need no conversion: releases have only added fields to them.
package upgrade

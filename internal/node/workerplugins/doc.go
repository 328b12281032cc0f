// Package workerplugins lets a cluster use plugins that only some workers have.
//
// Each worker announces the Names of its plugins. The leader places a connector on workers that have all names that
// its config needs. For a plugin that the leader lacks, it registers a stand-in from a worker's Description, and lets
// such a worker validate configs and changes of offsets.
package workerplugins

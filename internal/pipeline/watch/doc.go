// Package watch connects each pipeline to its supervisor. It supplies the policies and facts that package
// control decides on, carries out its orders, and runs the pipeline's periodic work.
package watch

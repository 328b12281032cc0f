// Command millrace-operator applies Kubernetes resources to a Millrace cluster.
package main

import (
	"fmt"
	"os"

	_ "golang.org/x/crypto/x509roots/fallback" // for images without certificate authorities
	ctrl "sigs.k8s.io/controller-runtime"

	"github.com/millrace/millrace/deploy/operator/control"
)

func main() {
	if err := control.Run(ctrl.SetupSignalHandler(), os.Args[1:], os.Getenv, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "millrace-operator:", err)
		os.Exit(1)
	}
}

// Package vault resolves references of the form ${vault:PATH:KEY} with HashiCorp Vault.
//
// Each read of a path such as database/creds/ROLE creates a user. So a process keeps one lease for each path, and all
// keys, tasks and validations share it. Running tasks ask again when an answer expires, and that renews the lease.
// Near its maximum lifetime a new lease replaces it, and the tasks restart while the old one is still valid.
package vault

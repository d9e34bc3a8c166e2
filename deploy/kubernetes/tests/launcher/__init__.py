"""Starts a real single-node Kubernetes cluster in Linux namespaces of its own. Needs only the standard library."""

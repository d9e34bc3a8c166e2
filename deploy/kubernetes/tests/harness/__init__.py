"""What the tests use to follow the manual, to operate a release and to put it under load. It runs on the node."""

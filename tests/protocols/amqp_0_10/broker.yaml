# The broker of the qpid-python suites: their connections give no name, and some give one that nobody has.
authentication:
  required: false

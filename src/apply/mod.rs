//! The privileged part: writes managed files and runs actions, as far as the config allows.

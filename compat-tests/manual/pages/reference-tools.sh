# The page assumes a running broker.
read -r _ < <(ottla --ephemeral)

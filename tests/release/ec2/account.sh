#!/bin/bash
# account.sh SCRIPT: runs a shell script against an empty AWS account that moto emulates.
# The script and moto share a network namespace that has only loopback, so neither can contact AWS. moto ends with the
# process namespace.
set -euo pipefail
if [ $$ != 1 ]; then
  exec unshare --map-root-user --net --pid --fork --kill-child "$0" "$@"
fi
ip link set lo up
unset "${!AWS_@}" {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
export AWS_ENDPOINT_URL=http://127.0.0.1:5000 AWS_EC2_METADATA_DISABLED=true
export AWS_ACCESS_KEY_ID=testing AWS_SECRET_ACCESS_KEY=testing
export AWS_CONFIG_FILE=/dev/null AWS_SHARED_CREDENTIALS_FILE=/dev/null
# Otherwise every call of the AWS CLI would compile its modules again.
unset PYTHONDONTWRITEBYTECODE
export PATH=$RELEASE_TOOLS:$PATH

# With this setting, moto refuses a managed policy that AWS does not have.
MOTO_IAM_LOAD_MANAGED_POLICIES=true moto_server --host 127.0.0.1 --port 5000 >&2 &
until (: </dev/tcp/127.0.0.1/5000) 2>/dev/null; do
  kill -0 $!
  sleep 0.2
done
bash -euo pipefail -c "$1"

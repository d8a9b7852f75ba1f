# A client that prints each message from the queue all-stocks (see config/kubernetes/quickstart.yaml). It uses the
# Fairlead image, which includes command-line clients. Set ADDRESS and TAG to those of the image that you have built:
#
#     sed "s|ADDRESS/.*|$ADDRESS/fairlead:$TAG|" config/kubernetes/client.yaml | kubectl apply -f -
#     kubectl wait --for=condition=Ready pod/client
#     echo "1 GOOG 616.47" | kubectl exec -i client -- fairlead send --content-stdin stocks/nasdaq.goog
#     kubectl logs client
apiVersion: v1
kind: Pod
metadata:
  name: client
spec:
  containers:
    - name: client
      image: ADDRESS/fairlead:1.0.0-rc.1
      args: [receive, --forever, --ack-frequency, "1", all-stocks]
      # Any application can connect this way: the User's Secret contains all connection details.
      envFrom:
        - secretRef: {name: app-binding}
      env:
        - {name: FAIRLEAD_BROKER, value: $(username)/$(password)@$(host):$(port)}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    seccompProfile: {type: RuntimeDefault}
  terminationGracePeriodSeconds: 5

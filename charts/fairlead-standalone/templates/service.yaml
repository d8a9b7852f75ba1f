apiVersion: v1
kind: Service
metadata:
  name: {{ include "fairlead-standalone.name" . }}
  labels: {{- include "fairlead-standalone.labels" . | nindent 4 }}
spec:
  selector: {{- include "fairlead-standalone.selector" . | nindent 4 }}
  ports:
    - {name: amqp, port: 5672, targetPort: amqp}
    - {name: http, port: 15672, targetPort: http}

{{- $name := include "proglog.name" . }}
{{- $domain := include "proglog.domain" . }}
{{- $founders := include "proglog.founders" . | int }}
{{- $first := list }}
{{- range until $founders }}
{{- $first = append $first (printf "%s-%d.%s:8400" $name . $domain) }}
{{- end }}
{{- if and .Values.tls.secretName (eq .Values.tls.clientAuth "request") (not .Values.clusterSecretName) }}
{{- fail "tls.clientAuth=request needs clusterSecretName: by it the servers know each other" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "proglog.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  # The servers that begin the cluster wait for each other.
  podManagementPolicy: Parallel
  # Time for a restarted server to catch up before the next one is restarted.
  minReadySeconds: 15
  selector:
    matchLabels:
      {{- include "proglog.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "proglog.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # Longer than --drain-timeout, so that each stop is a clean one.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      # The services of the namespace would be in the environment, as PROGLOG_PORT and the like.
      enableServiceLinks: false
      # A question to the name server that is lost is asked again after 1 s, not 5.
      dnsConfig:
        options:
          - name: timeout
            value: "1"
          - name: attempts
            value: "3"
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if ne .Values.antiAffinity "none" }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "proglog.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "proglog.selector" . | nindent 20 }}
          {{- end }}
      {{- end }}
      containers:
        - name: proglog
          image: {{ include "proglog.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - serve
            - --listen=0.0.0.0:8400
            - --advertise=$(POD_NAME).{{ $domain }}:8400
            - --data-dir=/var/lib/proglog/data
            - --join={{ join "," $first }}
            - --bootstrap-expect={{ $founders }}
            # Probes show no certificate.
            - --probe-listen=0.0.0.0:8401
            {{- if .Values.tls.secretName }}
            - --tls-cert=/etc/proglog/tls/tls.crt
            - --tls-key=/etc/proglog/tls/tls.key
            - --tls-client-ca=/etc/proglog/tls/ca.crt
            - --tls-client-auth={{ .Values.tls.clientAuth }}
            {{- if eq .Values.tls.clientAuth "request" }}
            # Who shows no certificate may do nothing without a token or a JWT.
            - --access=closed
            {{- end }}
            {{- else }}
            - --allow-insecure-public
            {{- end }}
            {{- if .Values.clusterSecretName }}
            - --cluster-secret-file=/etc/proglog/cluster/secret
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- if .Values.tls.secretName }}
            # For the command line in the pod: it calls its own server as the administrator.
            - name: PROGLOG_SERVER
              value: https://$(POD_NAME).{{ $domain }}:8400
            - name: PROGLOG_TLS_CA
              value: /etc/proglog/tls/ca.crt
            - name: PROGLOG_CLIENT_CERT
              value: /etc/proglog/tls/tls.crt
            - name: PROGLOG_CLIENT_KEY
              value: /etc/proglog/tls/tls.key
            - name: PROGLOG_TOKEN_FILE
              value: /var/lib/proglog/data/admin-token
            {{- end }}
            {{- range $setting, $value := .Values.settings }}
            - name: PROGLOG_{{ $setting | upper | replace "-" "_" }}
              {{- if kindIs "bool" $value }}
              value: {{ ternary "on" "off" $value | quote }}
              {{- else if kindIs "float64" $value }}
              value: {{ $value | int64 | quote }}
              {{- else }}
              value: {{ $value | quote }}
              {{- end }}
            {{- end }}
          ports:
            - name: grpc
              containerPort: 8400
            - name: probes
              containerPort: 8401
          livenessProbe:
            httpGet:
              path: /livez
              port: probes
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: probes
            timeoutSeconds: 5
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/proglog
            {{- if .Values.tls.secretName }}
            - name: tls
              mountPath: /etc/proglog/tls
              readOnly: true
            {{- end }}
            {{- if .Values.clusterSecretName }}
            - name: cluster
              mountPath: /etc/proglog/cluster
              readOnly: true
            {{- end }}
      {{- if or .Values.tls.secretName .Values.clusterSecretName }}
      volumes:
        {{- with .Values.tls.secretName }}
        - name: tls
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- with .Values.clusterSecretName }}
        - name: cluster
          secret:
            secretName: {{ . }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}

# Installs the jar into a Maven project, and sets $classpath to what Maven resolves for it.
# shellcheck shell=bash disable=SC2034,SC2154

# In .cache/maven, the jar would replace the development build.
maven=(mvn --batch-mode --quiet "-Dmaven.repo.local=$root/.cache/packaging-maven")
name=$dist/jar/leasehold-kotlin-$version
"${maven[@]}" org.apache.maven.plugins:maven-install-plugin:3.1.4:install-file "-Dfile=$name.jar" "-DpomFile=$name.pom"

cat >pom.xml <<XML
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>empty</groupId><artifactId>empty</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>leasehold</groupId><artifactId>leasehold-kotlin</artifactId><version>$version</version></dependency>
  </dependencies>
</project>
XML
"${maven[@]}" org.apache.maven.plugins:maven-dependency-plugin:3.8.1:build-classpath -Dmdep.outputFile=classpath
classpath=$(cat classpath)
